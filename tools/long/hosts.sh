#!/bin/sh
# Builds build/hosts/SUITE: fresh Debian systems in which tests/hosts installs Atoll. It needs root.
# build/hosts/arm64 has only Python's files for that architecture, to run under qemu-user.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "hosts: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
packages="mmdebstrap gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user"
# shellcheck disable=SC2086 # a list of words
dpkg -s $packages >/dev/null 2>&1 || apt_install $packages

mkdir -p build/hosts
# The new systems reach the archive as this machine does.
apt-config dump | grep -E '^Acquire::(https?::|Check-)' >build/hosts/apt.conf || :

bootstrap() { # NAME SUITE OPTION...
    target=build/hosts/$1 suite=$2
    shift 2
    [ ! -e "$target" ] || return 0
    say "building $target"
    rm -rf --one-file-system "$target.new"
    mmdebstrap --quiet --mode=root --aptopt=build/hosts/apt.conf --dpkgopt=force-unsafe-io "$@" \
        "$suite" "$target.new"
    mv "$target.new" "$target"
}

for suite in bookworm trixie sid; do
    bootstrap $suite $suite --variant=apt --include=ca-certificates,passwd,systemd,sudo,make,git
done
bootstrap arm64 bookworm --variant=extract --architectures=arm64 \
    --include=python3.11,libpython3.11-dev,libssl-dev,libstdc++6,libubsan1
