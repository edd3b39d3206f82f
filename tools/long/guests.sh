#!/bin/sh
# Installs what the long tests of guests need: a desktop VNC viewer with a display, and libvirt.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "guests: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
packages="tigervnc-viewer xvfb xauth libvirt-daemon libvirt-daemon-driver-qemu libvirt-dev pkgconf"
# shellcheck disable=SC2086 # a list of words
dpkg -s $packages >/dev/null 2>&1 || apt_install $packages
mkdir -p /etc/libvirt # where tests mount their settings
# shellcheck source=tools/uv.sh
. tools/uv.sh
install_into .venv libvirt-python==9.0.0
