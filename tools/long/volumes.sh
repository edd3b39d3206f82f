#!/bin/sh
# Installs nbdkit and nbdsh, and builds build/kernel: a Linux with NBD and NFS, and the programs
# for both. Tests boot it, so they need no device, module or daemon of this machine.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "volumes: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
PATH=$PATH:/usr/sbin:/sbin
packages="nbdkit python3-libnbd qemu-system-x86 cpio kmod"
# shellcheck disable=SC2086 # a list of words
dpkg -s $packages >/dev/null 2>&1 || apt_install $packages
target=$PWD/build/kernel
stamp=version-3 # raise it when the content changes
[ ! -e "$target/$stamp" ] || exit 0

work=$(mktemp -d "${TMPDIR:-/tmp}/kernel.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p made initrd/modules initrd/host

unpack() { # FOLDER PACKAGE...
    folder=$1
    shift
    apt-get -qq -o APT::Sandbox::User=root download "$@"
    for package in *.deb; do
        dpkg-deb --extract "$package" "$folder"
        rm "$package"
    done
}

say "unpacking a kernel"
image=$(apt-cache depends linux-image-amd64 | awk '/Depends: linux-image/ { print $2; exit }')
release=${image#linux-image-}
unpack linux "$image"
unpack made busybox-static nbd-client libnl-3-200 libnl-genl-3-200 nfs-kernel-server libtirpc3 libwrap0
depmod --basedir linux "$release"
modprobe --dirname linux --set-version "$release" --show-depends --all \
    virtio_pci virtio_blk virtio_net 9pnet_virtio 9p nbd ext4 xfs loop fuse nfsd nfsv4 |
    awk '$1 == "insmod" && !seen[$2]++ { print $2, "initrd/modules/" 100 + NR ".ko" }' | xargs -n 2 cp

cp made/bin/busybox initrd/
cat >initrd/init <<'END'
#!/busybox sh
for module in /modules/*; do /busybox insmod "$module"; done
mount="/busybox mount -t"
$mount 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
$mount 9p -o trans=virtio shared /host/mnt
$mount proc proc /host/proc
$mount sysfs sys /host/sys
$mount devtmpfs dev /host/dev
for folder in run var; do $mount tmpfs $folder /host/$folder; done
/busybox ip link set lo up
/busybox ifconfig eth0 10.0.2.15
exec /busybox switch_root /host /bin/sh -c 'sh -ex /mnt/script; echo $? >/mnt/status'
END
chmod +x initrd/init
(cd initrd && find . | cpio --quiet -o -H newc -R 0:0) >made/initrd
cp linux/boot/vmlinuz-* made/vmlinuz
mkdir -p "$(dirname "$target")"
touch "made/$stamp"
rm -rf "$target"
mv made "$target"
