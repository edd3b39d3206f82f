#!/bin/sh
# Installs Ceph, of which a long test runs one monitor and one OSD as a store of images.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "ceph: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
for program in ceph-mon ceph-osd rbd; do
    command -v "$program" >/dev/null || apt_install ceph-mon ceph-osd ceph-common
done
