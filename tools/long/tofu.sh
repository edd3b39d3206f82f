#!/bin/sh
# Installs OpenTofu, OpenStack's provider and its acceptance tests into build/tofu, for tests/tofu.
# It needs micromamba and Go; without them those tests are skipped.
set -eu
cd "$(dirname "$0")/../.."
folder=$PWD/build/tofu

[ -x "$folder/bin/provider.test" ] && exit 0
for program in micromamba go; do
    command -v $program >/dev/null || { echo "tofu: not installed, $program is missing" >&2; exit 0; }
done
[ -x "$folder/opentofu/bin/tofu" ] ||
    micromamba create -y -q -r "$folder/micromamba" -p "$folder/opentofu" -c conda-forge opentofu=1.11.5
export GOPATH="$folder/go" GOMODCACHE="$folder/go/pkg/mod" GOCACHE="$folder/go-cache"
export GOBIN="$folder/bin" GOFLAGS="-buildvcs=false -modcacherw"
provider=github.com/terraform-provider-openstack/terraform-provider-openstack/v3@v3.4.0
go install $provider
cd "$GOMODCACHE/$provider/openstack"
go test -c -o "$GOBIN/provider.test" .
