#!/bin/sh
# Installs OpenTofu and OpenStack's provider for it into build/tofu, for tests/tofu.
# It needs micromamba and Go; without them those tests are skipped.
set -eu
cd "$(dirname "$0")/../.."
folder=$PWD/build/tofu

[ -x "$folder/bin/terraform-provider-openstack" ] && exit 0
for program in micromamba go; do
    command -v $program >/dev/null || { echo "tofu: not installed, $program is missing" >&2; exit 0; }
done
micromamba create -y -q -r "$folder/micromamba" -p "$folder/opentofu" -c conda-forge opentofu=1.11.5
GOPATH=$folder/go GOCACHE=$folder/go-cache GOBIN=$folder/bin GOFLAGS="-buildvcs=false -modcacherw" \
    go install github.com/terraform-provider-openstack/terraform-provider-openstack/v3@v3.4.0
