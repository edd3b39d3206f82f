#!/bin/sh
# Builds build/debian.qcow2: Debian 12 with systemd, OpenSSH, QEMU's guest agent and an unchanged
# cloud-init, from where this machine has its packages. It boots with BIOS, and with UEFI and
# secure boot. /opt/agents has AWS's command line and Heat's agents, which nothing starts.
# The script needs root, and takes some minutes.
set -eu
cd "$(dirname "$0")/../.."
target=build/debian.qcow2

say() { echo "debian: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
PATH=$PATH:/usr/sbin:/sbin
packages="mmdebstrap qemu-utils e2fsprogs dosfstools mtools syslinux syslinux-common fdisk"
packages="$packages ovmf swtpm xorriso isolinux" # for the tests of UEFI, the TPM and ISO images
# shellcheck disable=SC2086 # a list of words
dpkg -s $packages >/dev/null 2>&1 || apt_install $packages
[ ! -e $target ] || exit 0

work=$(mktemp -d "${TMPDIR:-/tmp}/debian.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"
root=$work/root
boot_mib=96
root_mib=1400

sources=/etc/apt/sources.list.d/debian.sources
[ -e $sources ] || sources=/etc/apt/sources.list
packages=linux-image-amd64,zstd,cloud-init,cloud-guest-utils,openssh-server,sudo,qemu-guest-agent,curl
mkdir -p "$work/etc/initramfs-tools/conf.d"
echo MODULES=list >"$work/etc/initramfs-tools/conf.d/few"
mkdir -p "$work/modules.d"
printf 'virtio_pci\nvirtio_blk\nvirtio_scsi\nahci\nsd_mod\next4\n' >"$work/modules.d/virtio"

say "installing the agents"
pip=".venv/bin/python -m pip --quiet"
$pip install --target "$work/agents" --python-version 3.11 --only-binary :all: --no-warn-conflicts \
    'awscli>=1.29' heat-cfntools==2.0.0 'setuptools<81' \
    os-collect-config==14.1.0 os-apply-config==14.1.0 os-refresh-config==14.1.0
$pip download --dest "$work" --no-deps --no-binary heat-agents heat-agents==13.0.0 # the wheel is empty
tar -xzf "$work"/heat_agents-*.tar.gz -C "$work"

say "installing its packages"
mmdebstrap --quiet --variant=important --mode=root --include=$packages \
    --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/doc/*' \
    --dpkgopt='path-exclude=/usr/share/locale/*' \
    --dpkgopt='path-exclude=/lib/modules/*/kernel/drivers/gpu/*' \
    --dpkgopt='path-exclude=/lib/modules/*/kernel/drivers/net/wireless/*' \
    --essential-hook="cp -R $work/etc \$1; mkdir -p \$1/usr/share/initramfs-tools" \
    --essential-hook="cp -R $work/modules.d \$1/usr/share/initramfs-tools" \
    bookworm "$root" $sources
echo 'LABEL=root / ext4 noatime 0 0' >"$root/etc/fstab"
echo LANG=C.UTF-8 >"$root/etc/default/locale" # or cloud-init fails to set one that is not generated
rm -f "$root/etc/hostname" "$root"/etc/ssh/ssh_host_*
: >"$root/etc/machine-id"
: >"$root/etc/resolv.conf"

chroot "$root" python3 -m venv --without-pip /opt/agents
heat=$work/heat_agents-13.0.0
libexec=$root/usr/libexec
find "$work/agents/bin" "$heat/heat-config/bin" -maxdepth 1 -type f \
    -exec sed -i '1s|^#!.*python.*|#!/opt/agents/bin/python|' {} \; \
    -exec install {} "$root/opt/agents/bin" \;
mv "$work"/agents/* "$root/opt/agents/lib/python3.11/site-packages"
install -D -t "$libexec/os-refresh-config/configure.d" "$heat"/heat-config/os-refresh-config/configure.d/*
install -D "$heat/heat-config-script/install.d/hook-script.py" "$libexec/heat-config/hooks/script"
mkdir "$libexec/os-apply-config"
cp -R "$heat/heat-config/os-apply-config" "$libexec/os-apply-config/templates"

say "writing $target"
mkfs.vfat -C -n BOOT -h 2048 "$work/boot.fat" $((boot_mib * 1024)) >/dev/null
options="root=LABEL=root rw console=tty0 console=ttyS0 mitigations=off no_timer_check quiet"
cat >"$work/syslinux.cfg" <<END
DEFAULT debian
LABEL debian
  KERNEL vmlinuz
  INITRD initrd.img
  APPEND $options
END
mcopy -i "$work/boot.fat" "$root/vmlinuz" "$root/initrd.img" "$work/syslinux.cfg" ::
mkdir -p "$work/EFI/BOOT" "$work/EFI/debian"
(cd "$work" && apt-get -qq download shim-signed grub-efi-amd64-signed 2>/dev/null)
for package in "$work"/*.deb; do dpkg-deb -x "$package" "$work/signed"; done
cp "$work/signed/usr/lib/shim/shimx64.efi.signed" "$work/EFI/BOOT/BOOTX64.EFI"
cp "$work/signed/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" "$work/EFI/BOOT/grubx64.efi"
printf 'linux /vmlinuz %s\ninitrd /initrd.img\nboot\n' "$options" >"$work/EFI/debian/grub.cfg"
mcopy -s -i "$work/boot.fat" "$work/EFI" ::
cp /usr/lib/syslinux/mbr/mbr.bin "$work/disk"
truncate -s $((1 + boot_mib + root_mib))M "$work/disk"
printf '2048,%sM,ef,*\n,,83\n' $boot_mib | sfdisk -q "$work/disk"
dd if="$work/boot.fat" of="$work/disk" bs=1M seek=1 conv=notrunc,sparse status=none
mke2fs -q -F -t ext4 -L root -E offset=$(((1 + boot_mib) << 20)),nodiscard -d "$root" "$work/disk" ${root_mib}M
syslinux --install --offset $((1 << 20)) "$work/disk"
qemu-img convert -c -o compression_type=zstd -O qcow2 "$work/disk" "$work/debian.qcow2"
mkdir -p build
mv "$work/debian.qcow2" $target
