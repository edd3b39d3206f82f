#!/bin/sh
# Installs Horizon into build/horizon, and compiles its scripts and style sheets.
set -eu
cd "$(dirname "$0")/../.."

. tools/uv.sh
pins=tools/long/horizon.txt
environment=build/horizon
cmp -s $pins $environment/pins.txt && exit 0
rm -rf $environment
"$uv" venv --quiet --python .venv/bin/python $environment
install_into $environment --no-deps -r $pins
$environment/bin/python tests/clients/openstack/horizon_site.py compile
cp $pins $environment/pins.txt
