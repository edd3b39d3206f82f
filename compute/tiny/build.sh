#!/bin/sh
# Builds a small guest image from Debian's packages: cloud kernel, busybox and dropbear.
#
#   compute/tiny/build.sh build/tiny.qcow2
#
# It is a whole disk: a FAT partition that syslinux boots from, and an ext4 root that grows with the
# disk. Nothing is mounted, so any user can build it. tools/servers.sh installs what it needs; kernel
# and busybox are downloaded, as a machine may have others of its own.
set -eu

target=$(realpath -m "$1")
here=$(dirname "$(realpath "$0")")
PATH=$PATH:/usr/sbin:/sbin
work=$(mktemp -d "${TMPDIR:-/tmp}/tiny.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root

# The disk layout, in sectors of 512 bytes.
boot_start=2048
boot_size=36864
root_start=$((boot_start + boot_size))
root_size=73728

# Modules for the boot disk are loaded first, the others on demand.
boot_modules="virtio_pci virtio_blk"
modules="$boot_modules button virtio_net virtio_rng evdev ata_piix sr_mod isofs vfat nls_cp437
    nls_ascii nls_utf8 nls_iso8859-1 8021q dummy"

# These kernel options save over a second of boot time under emulation.
options="loglevel=5 mitigations=off cryptomgr.notests edd=off no_timer_check nokaslr"
options="$options apparmor=0 audit=0 rcupdate.rcu_expedited=1 tsc=reliable nowatchdog"
options="$options lsm=capability norandmaps noreplace-smp init_on_alloc=0 rodata=off debugfs=off"
# Tracing is not needed.
options="$options initcall_blacklist=trace_eval_init,tracer_init_tracefs,init_kprobe_trace"
options="$options,init_blk_tracer,ftrace_check_for_weak_functions,slab_sysfs_init,init_ima,init_evm"
# Bring hot-plugged memory online, and reserve no bounce buffers for it.
options="$options memhp_default_state=online swiotlb=noforce"

unpack() { # PACKAGE...
    mkdir -p "$work/packages" "$work/unpacked"
    (cd "$work/packages" && apt-get -qq -o APT::Sandbox::User=root download "$@")
    for package in "$work/packages"/*.deb; do
        dpkg-deb --extract "$package" "$work/unpacked"
    done
}

# Print the files of modules and their dependencies, each once, in load order.
module_files() {
    for name in "$@"; do
        modprobe --dirname "$kernel" --set-version "$release" --show-depends "$name"
    done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'
}

# Copy a program and the libraries that it loads.
install_program() {
    install -D "$(readlink -f "$1")" "$root/sbin/$(basename "$1")"
    rm -f "$root/bin/$(basename "$1")"
    ldd "$1" | awk '/=> \// { print $3 } /^\t\/lib.*ld-/ { print $1 }' | while read -r library; do
        cp -Lu "$library" "$root/lib/"
    done
}

build_initrd() {
    mkdir -p "$work/initrd/bin" "$work/initrd/modules" "$work/initrd/dev" "$work/initrd/proc" \
        "$work/initrd/sys" "$work/initrd/root"
    cp "$busybox" "$work/initrd/bin/"
    install "$here/init" "$work/initrd/init"
    number=10
    # shellcheck disable=SC2086 # a list of words
    for file in $(module_files $boot_modules); do
        cp "$file" "$work/initrd/modules/$number-$(basename "$file")"
        number=$((number + 1))
    done
    (cd "$work/initrd" && find . | cpio --quiet -o -H newc -R 0:0) | zstd -q -19 >"$work/initrd.zst"
}

build_root() {
    for folder in bin sbin lib dev proc sys run tmp mnt home var/log usr; do
        mkdir -p "$root/$folder"
    done
    for name in bin sbin lib; do ln -s "../$name" "$root/usr/$name"; done
    ln -s lib "$root/lib64"
    ln -s ../run "$root/var/run"
    cp "$busybox" "$root/bin/"
    "$busybox" --list | while read -r name; do ln -s busybox "$root/bin/$name" 2>/dev/null || :; done
    ln -s ../bin/busybox "$root/sbin/modprobe" # where the kernel looks for it
    for program in dropbear lsblk blkid mke2fs mkfs.vfat resize2fs; do
        install_program "$(command -v $program)"
    done
    ln -s mke2fs "$root/sbin/mkfs.ext4"
    # shellcheck disable=SC2086 # a list of words
    for file in $(module_files $modules); do
        install -D -m 644 "$file" "$root/lib/modules/$release/$(basename "$file")"
    done
    cp "$kernel/lib/modules/$release"/modules.builtin* "$kernel/lib/modules/$release/modules.order" \
        "$root/lib/modules/$release/"
    depmod --basedir "$root" "$release"
    cp -R "$here/root/." "$root/"
    cp /etc/mke2fs.conf "$root/etc/"
    mkdir -p "$root/etc/dropbear" "$root/root/.ssh"
    chmod 700 "$root/root" "$root/root/.ssh"
    chmod 1777 "$root/tmp"
    truncate -s $((root_size * 512)) "$work/root.ext4"
    mke2fs -q -t ext4 -b 4096 -O '^resize_inode,meta_bg' -E root_owner=0:0 -m 0 -N 4096 \
        -d "$root" "$work/root.ext4"
}

build_disk() {
    truncate -s $((boot_size * 512)) "$work/boot.fat"
    # Large clusters save reads of the table, and firmware spins while it waits for a read.
    mkfs.vfat -s 64 -n BOOT -h $boot_start "$work/boot.fat" >/dev/null
    cat >"$work/syslinux.cfg" <<END
DEFAULT tiny
LABEL tiny
  KERNEL vmlinuz
  INITRD initrd.zst
  APPEND console=tty0 console=ttyS0 panic=5 $options
END
    cp "$kernel/boot/vmlinuz-$release" "$work/vmlinuz"
    mcopy -i "$work/boot.fat" "$work/vmlinuz" "$work/initrd.zst" "$work/syslinux.cfg" ::
    dd if=/usr/lib/syslinux/mbr/mbr.bin of="$work/disk" status=none
    # The root partition has the largest possible size; Linux truncates it to the disk.
    truncate -s $(((1 << 41) - 512)) "$work/disk"
    printf '%s,%s,c,*\n%s,,83\n' $boot_start $boot_size $root_start | sfdisk -q "$work/disk"
    truncate -s $(((root_start + root_size) * 512)) "$work/disk"
    dd if="$work/boot.fat" of="$work/disk" bs=512 seek=$boot_start conv=notrunc,sparse status=none
    dd if="$work/root.ext4" of="$work/disk" bs=512 seek=$root_start conv=notrunc,sparse status=none
    syslinux --install --offset $((boot_start * 512)) "$work/disk"
}

unpack busybox-static "$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: //p;T;q')"
busybox=$work/unpacked/bin/busybox
kernel=$work/unpacked
release=$(ls "$kernel/lib/modules")
depmod --basedir "$kernel" "$release"
build_initrd
build_root
build_disk
mkdir -p "$(dirname "$target")"
qemu-img convert -c -o compression_type=zstd -O qcow2 "$work/disk" "$work/tiny.qcow2"
mv "$work/tiny.qcow2" "$target"
