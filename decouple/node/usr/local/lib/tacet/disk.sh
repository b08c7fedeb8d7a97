# shellcheck shell=sh disable=SC2034 # what is set is for others
# Functions of tacet-install, tacet-upgrade and tacet-init: the disk that this system was started from, as `mk image --disk` lays it out.
# Partition 1 has GRUB for a BIOS, 2 all that GRUB reads, 3 Debian.

fail() {
    echo "${0##*/}: $*" >&2
    exit 1
}

# Ends if a later release has stored something. FORMAT is its own word about that, such as `tacet-cluster 1`; the release 6faa96f
# wrote none. All formats here are at version 1.
refuse_later() { # WHAT FORMAT
    case ${2:-none 1} in
    *[\ -]1) ;;
    *) fail "$1 is of a later release ($2): use the programs of that release" ;;
    esac
}

# The word NAME=VALUE of the command line that this kernel was started with: its value.
word() { # NAME
    tr ' ' '\n' </proc/cmdline | sed -n "s/^$1=//p" | tail -n 1
}

# The name of a disk's partition, such as sda2 or nvme0n1p2.
partition() { # DISK NUMBER
    for file in "/sys/block/$1/$1"*/partition; do
        [ "$(cat "$file" 2>/dev/null)" != "$2" ] || basename "${file%/partition}"
    done
}

# Sets `own` to the disk's name and `running` to that of the kernel, or ends.
find_own() {
    place=$(readlink -f "/sys/dev/block/$(mountpoint -d /)")
    running=$(word tacet_kernel)
    if [ -z "$running" ] || [ ! -e "$place/partition" ]; then
        fail "this system was not started from a disk of \`mk image --disk\`"
    fi
    own=$(basename "$(dirname "$place")")
}

# Each kernel has the programs of its release here. Those of the kernel that runs are in their places, and `placed` has its name.
programs=/usr/lib/tacet/programs

# Keeps the programs that come with a new kernel, and before the first such kernel also those that are there.
take_programs() { # FILE KERNEL
    mkdir -p "$programs/$2"
    # A file of a release that had none is a kernel alone.
    tar -tzf "$1" | grep -q "^$2/programs/" || return 0
    tar -xzf "$1" --no-same-owner --strip-components=2 -C "$programs/$2" "$2/programs" || return 1
    [ ! -d "$programs/$running" ] || return 0
    rm -rf "$programs/old"
    mkdir "$programs/old"
    (cd "$programs/$2" && find . -type f) | while read -r file; do
        [ ! -e "/$file" ] || (cd / && cp -p --parents "$file" "$programs/old") || exit 1
    done || return 1
    mv "$programs/old" "$programs/$running"
}

# Puts the programs of a kernel into their places, each whole or not at all.
place_programs() { # KERNEL
    [ -d "$programs/$1" ] || return 0
    [ "$(cat "$programs/placed" 2>/dev/null)" != "$1" ] || return 0
    rm -f "$programs/placed"
    (cd "$programs/$1" && find . -type f) | while read -r file; do
        mkdir -p "/${file%/*}" && cp -p "$programs/$1/$file" "/$file.new" && mv "/$file.new" "/$file" || exit 1
    done && sync && echo "$1" >"$programs/placed"
}

# GRUB's environment: 1024 bytes, which it overwrites in place.
write_environment() { # FILE, LINES such as saved_entry=NAME
    {
        printf '# GRUB Environment Block\ntacet_format=tacet-disk-1\n%s\n' "$2"
        head -c 1024 /dev/zero | tr '\0' '#'
    } | head -c 1024 >"$1.new"
    sync "$1.new"
    mv "$1.new" "$1"
}
