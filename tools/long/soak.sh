#!/bin/sh
# Installs the libraries with which the soak measures processes and draws its plots.
set -eu
cd "$(dirname "$0")/../.."

# shellcheck source=tools/uv.sh
. tools/uv.sh
install_into .venv -c constraints.txt -r tests/soak/requirements.txt
