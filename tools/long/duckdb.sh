#!/bin/sh
# Installs DuckDB into build/duckdb.
set -eu
cd "$(dirname "$0")/../.."

. tools/uv.sh
pins=tools/long/duckdb.txt
environment=build/duckdb
cmp -s $pins $environment/pins.txt && exit 0
rm -rf $environment
"$uv" venv --quiet --python .venv/bin/python $environment
install_into $environment --no-deps -r $pins
cp $pins $environment/pins.txt
