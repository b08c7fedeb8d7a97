# shellcheck shell=sh
# What mk's Debian takes from the host: the mirror, apt's options for downloads, and the files of the network.
PATH=$PATH:/usr/sbin:/sbin

# Prints the host's mirror of Debian, and that of its security updates. A source that is no plain address, such as a CD, cannot serve.
# shellcheck disable=SC2016 # apt's own variables
mirrors_of_apt() {
	own=$(apt-get indextargets --format '$(ORIGIN) $(LABEL) $(REPO_URI)' 'Created-By: Packages' 2>/dev/null || :)
	# Before its first update apt knows only the addresses.
	[ -n "$own" ] || own=$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' 2>/dev/null |
		sed -n 's|^[^ ]* \(.*/debian/\)$|Debian Debian \1|p; s|^[^ ]* \(.*/debian-security/\)$|Debian Debian-Security \1|p')
	of_host() { echo "$own" | sed -n "s|^Debian $1 \(https\?://.*\)|\1|p" | head -n 1; }
	! of_host Debian | grep -q . || echo "$(of_host Debian) $(of_host Debian-Security)"
}

# Sets `mirror`, which may be empty, and `security`. `kept` has both as the cache's Debian knows them.
find_mirror() {
	kept=$(sed -n '2{N;s/deb \([^ ]*\) .*\ndeb \([^ ]*\) .*/\1 \2/p;q}' "$TACET_CACHE"/root/*/etc/apt/sources.list 2>/dev/null || :)
	read -r mirror security <<-END
		${TACET_MIRROR:-${kept:-$(mirrors_of_apt)}}
	END
	mirror=${mirror%/} security=${security:-$mirror-security} security=${security%/}
}

# curl for the mirror, with apt's proxy. It gives up after 20 seconds of silence.
ask_mirror() {
	proxy=$(apt_options | sed -n "s/^Acquire::${mirror%%:*}::Proxy \"\\(.*:.*\\)\";/\\1/p")
	curl ${proxy:+--proxy "$proxy"} -fsSL --fail-early --connect-timeout 20 --speed-time 20 "$@"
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
