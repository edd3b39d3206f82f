#!/bin/sh
# Builds a small guest image from Debian 12's packages: cloud kernel, busybox and dropbear.
#
#   build.sh TARGET
#
# It is a whole disk: a FAT partition that syslinux boots from, and an ext4 root that grows with the
# disk. Nothing is mounted, so any user can build it. `atoll setup` installs the tools, and runs it.
# Nothing in the image comes from the host, so every distribution builds the same one.
set -eu
umask 022

target=$(realpath -m "$1")
here=$(dirname "$(realpath "$0")")
PATH=$PATH:/usr/sbin:/sbin
work=$(mktemp -d "${TMPDIR:-/tmp}/tiny.XXXXXX")
trap 'rm -rf "$work" "$target.new"' EXIT
root=$work/root
debian=$work/debian

# The disk layout, in sectors of 512 bytes.
boot_start=2048
boot_size=36864
root_start=$((boot_start + boot_size))
root_size=73728

# Modules for the boot disk are loaded first, the others on demand.
boot_modules="virtio_pci virtio_blk"
scsi_modules="virtio_scsi sd_mod"
modules="$boot_modules button virtio_net virtio_rng virtio_balloon evdev ata_piix sr_mod isofs vfat nls_cp437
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

packages="linux-image-cloud-amd64 busybox-static syslinux syslinux-common dropbear-bin util-linux
    e2fsprogs dosfstools libc6 libcrypt1 libtomcrypt1 libtommath1 libgmp10 zlib1g libblkid1 libmount1
    libsmartcols1 libudev1 libselinux1 libpcre2-8-0 libuuid1 libext2fs2 libcom-err2"

# Run a program of the downloaded packages with their libraries.
load() {
    libraries=$debian/lib/x86_64-linux-gnu
    "$libraries/ld-linux-x86-64.so.2" --inhibit-cache \
        --library-path "$libraries:$debian/usr/lib/x86_64-linux-gnu" "$@"
}

# Print the files of modules and their dependencies, each once, in load order.
module_files() {
    for name in "$@"; do
        modprobe --dirname "$kernel" --set-version "$release" --show-depends "$name"
    done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'
}

# Copy a program and the libraries that it loads.
install_program() {
    name=${1##*/}
    install "$debian/$1" "$root/sbin/$name"
    rm -f "$root/bin/$name"
    load --list "$debian/$1" >"$work/libraries"
    sed -n 's/.* => \(.*\) (0x.*/\1/p' "$work/libraries" | while read -r library; do
        case $library in
        "$debian"/*) cp -Lu "$library" "$root/lib/" ;;
        *) echo "$name needs $library, which is in none of the packages" >&2 && exit 1 ;;
        esac
    done
}

# mke2fs copies the builder's uid, and dropbear refuses a /root that is not root's.
give_to_root() {
    (cd "$root" && find . -mindepth 1) |
        awk '{ print "sif \"" $0 "\" uid 0"; print "sif \"" $0 "\" gid 0" }' |
        debugfs -w -f - "$work/root.ext4" 2>"$work/debugfs.log" >/dev/null
    # It exits with 0 after errors too. Its first line is the version.
    ! sed 1d "$work/debugfs.log" | grep . >&2
}

# Copy modules and their dependencies to a folder, under names that sort in load order.
copy_modules() {
    folder=$1 number=10
    shift
    for file in $(module_files "$@"); do
        cp "$file" "$folder/$number-$(basename "$file")"
        number=$((number + 1))
    done
}

build_initrd() {
    for folder in bin modules scsi dev proc sys root; do mkdir -p "$work/initrd/$folder"; done
    cp "$busybox" "$work/initrd/bin/"
    install "$here/init" "$work/initrd/init"
    # shellcheck disable=SC2086 # a list of words
    copy_modules "$work/initrd/modules" $boot_modules
    # shellcheck disable=SC2086 # a list of words
    copy_modules "$work/initrd/scsi" $scsi_modules
    (cd "$work/initrd" && find . | "$busybox" cpio -o -H newc -R 0:0) >"$work/initrd.cpio"
    zstd -q -19 -o "$work/initrd.zst" "$work/initrd.cpio"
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
    for program in usr/sbin/dropbear bin/lsblk sbin/blkid sbin/mke2fs sbin/mkfs.vfat sbin/resize2fs; do
        install_program $program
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
    cp "$debian/etc/mke2fs.conf" "$root/etc/"
    chmod -R a+rX,go-w "$root" # whatever umask Atoll was installed with
    mkdir -p "$root/etc/dropbear" "$root/root/.ssh"
    chmod 700 "$root/root" "$root/root/.ssh"
    chmod 1777 "$root/tmp"
    truncate -s $((root_size * 512)) "$work/root.ext4"
    MKE2FS_CONFIG=$root/etc/mke2fs.conf mke2fs -q -t ext4 -b 4096 -O '^resize_inode,meta_bg' \
        -E root_owner=0:0 -m 0 -N 4096 -d "$root" "$work/root.ext4"
    give_to_root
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
    dd if="$debian/usr/lib/syslinux/mbr/mbr.bin" of="$work/disk" status=none
    # The root partition has the largest possible size; Linux truncates it to the disk.
    truncate -s $(((1 << 41) - 512)) "$work/disk"
    printf '%s,%s,c,*\n%s,,83\n' $boot_start $boot_size $root_start | sfdisk -q "$work/disk"
    truncate -s $(((root_start + root_size) * 512)) "$work/disk"
    dd if="$work/boot.fat" of="$work/disk" bs=512 seek=$boot_start conv=notrunc,sparse status=none
    dd if="$work/root.ext4" of="$work/disk" bs=512 seek=$root_start conv=notrunc,sparse status=none
    load "$debian/usr/bin/syslinux" --install --offset $((boot_start * 512)) "$work/disk"
}

# shellcheck disable=SC2086 # a list of words
sh "$here/unpack.sh" "$debian" $packages
busybox=$debian/bin/busybox
kernel=$debian
release=$(ls "$kernel/lib/modules")
depmod --basedir "$kernel" "$release"
build_initrd
build_root
build_disk
mkdir -p "$(dirname "$target")"
qemu-img convert -c -o compression_type=zstd -O qcow2 "$work/disk" "$target.new"
mv "$target.new" "$target"
