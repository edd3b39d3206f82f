#!/bin/sh
# Installs pyVmomi, and vSphere's simulator into build/vcsim. Without Go, its tests are skipped.
set -eu
cd "$(dirname "$0")/../.."
folder=$PWD/build/vcsim

# shellcheck source=tools/uv.sh
. tools/uv.sh
install_into .venv pyvmomi==9.1.1.0
[ ! -x "$folder/vcsim" ] || exit 0
command -v go >/dev/null || { echo "vcsim: not installed, go is missing" >&2; exit 0; }
# Without optimisation, which would take longer than all tests with it.
CGO_ENABLED=0 GOBIN=$folder go install -buildvcs=false -gcflags="all=-N -l -dwarf=false" \
    -ldflags="-s -w" github.com/vmware/govmomi/vcsim@v0.46.3
