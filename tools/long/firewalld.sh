#!/bin/sh
# Unpacks firewalld into build/firewalld, for tests/net/test_wire_firewalld.py.
# Installed, it would become this machine's firewall.
set -eu
cd "$(dirname "$0")/../.."
folder=$PWD/build/firewalld

[ -d "$folder" ] && exit 0
command -v apt-get >/dev/null || { echo "firewalld: not unpacked, apt-get is missing" >&2; exit 0; }
mkdir -p "$folder.new"
cd "$folder.new"
apt-get install --simulate --no-install-recommends firewalld dbus-daemon | awk '/^Inst/ { print $2 }' |
    xargs apt-get -qq download firewalld
for package in *.deb; do dpkg --extract "$package" . && rm "$package"; done
mv "$folder.new" "$folder"
