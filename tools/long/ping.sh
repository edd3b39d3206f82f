#!/bin/sh
# Installs the ping with which tempest measures silence and MTUs; busybox's can do neither.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "ping: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
dpkg -s iputils-ping >/dev/null 2>&1 || apt_install iputils-ping
