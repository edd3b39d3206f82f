#!/bin/sh
# Builds the acceptance tests of OpenStack's provider from the sources that tofu.sh has fetched.
set -eu
cd "$(dirname "$0")/../.."
tools/long/tofu.sh
folder=$PWD/build/tofu

[ -d "$folder/go" ] && [ ! -x "$folder/bin/provider.test" ] || exit 0
cd "$folder"/go/pkg/mod/*/terraform-provider-openstack/terraform-provider-openstack/v3@*/openstack
GOPATH=$folder/go GOCACHE=$folder/go-cache GOFLAGS="-buildvcs=false -modcacherw" \
    go test -c -o "$folder/bin/provider.test" .
