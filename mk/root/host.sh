# shellcheck shell=sh
# What mk's Debian takes from the host: the mirror, apt's options for downloads, and the files of the network.
PATH=$PATH:/usr/sbin:/sbin

# Sets `mirror` and `security`. A host's mirror that is no plain address, such as a CD, cannot serve.
find_mirror() {
	# shellcheck disable=SC2016 # apt's own variables
	own=$(apt-get indextargets --format '$(ORIGIN) $(LABEL) $(REPO_URI)' 'Created-By: Packages' 2>/dev/null || :)
	# Before its first update apt knows only the addresses.
	# shellcheck disable=SC2016 # likewise
	[ -n "$own" ] || own=$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' 2>/dev/null |
		sed -n 's|^[^ ]* \(.*/debian/\)$|Debian Debian \1|p; s|^[^ ]* \(.*/debian-security/\)$|Debian Debian-Security \1|p')
	of_host() { echo "$own" | sed -n "s|^Debian $1 \(https\?://.*\)|\1|p" | head -n 1; }
	read -r mirror security <<-END
		${TACET_MIRROR:-$(of_host Debian) $(of_host Debian-Security)}
	END
	[ -n "$mirror" ] || { echo "error: this host names no mirror of Debian; TACET_MIRROR=URL names one" && exit 2; }
	mirror=${mirror%/} security=${security:-$mirror-security}
}

# Proxies, and the permitted age of lists.
apt_options() { apt-config dump 2>/dev/null | grep -E '^Acquire::(https?::|Check-)' | grep -v ' "";$' || :; }

# take_network ROOT. Other runs of mk may read the files meanwhile.
take_network() {
	take() { [ ! -r "$1" ] || cmp -s "$1" "$2" || { cat "$1" >"$2.$$" && mv "$2.$$" "$2"; }; }
	mkdir -p "$1/etc/ssl/certs"
	take /etc/resolv.conf "$1/etc/resolv.conf"
	take /etc/hosts "$1/etc/hosts"
	for bundle in "${SSL_CERT_FILE-}" /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem; do
		[ ! -r "$bundle" ] || break
	done
	take "$bundle" "$1/etc/ssl/certs/ca-certificates.crt"
}
