#!/bin/sh
# Installs what runs servers, QEMU above all, and builds the small image that a new cloud offers.
#
#   tools/servers.sh build/tiny.qcow2
#   tools/servers.sh --missing          only print the packages that are missing
#   tools/servers.sh --console          only fetch what consoles in the browser need
#
# Programs come from the machine's packages (apt-get, as root or through sudo).
set -eu
cd "$(dirname "$0")/.."

say() { echo "servers: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
PATH=$PATH:/usr/sbin:/sbin

[ "$1" != --console ] || exec compute/console/libraries.sh build/console

missing=
need() { # PACKAGE PROGRAM...
    package=$1
    shift
    for program in "$@"; do
        command -v "$program" >/dev/null || { missing="$missing $package" && return; }
    done
}
need qemu-system-x86 qemu-system-x86_64 qemu-storage-daemon
need qemu-utils qemu-img
need uidmap newuidmap newgidmap
need dropbear-bin dropbear
need e2fsprogs mke2fs resize2fs
need dosfstools mkfs.vfat
need mtools mcopy
need syslinux syslinux
need fdisk sfdisk
need cpio cpio
need zstd zstd
need kmod modprobe depmod
[ -e /usr/lib/syslinux/mbr/mbr.bin ] || missing="$missing syslinux-common"
if [ "$1" = --missing ]; then
    echo "$missing"
    exit
fi
# shellcheck disable=SC2086 # a list of words
[ -z "$missing" ] || apt_install $missing

say "building $1"
compute/tiny/build.sh "$1"
compute/console/libraries.sh build/console
