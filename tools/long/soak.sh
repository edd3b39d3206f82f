#!/bin/sh
# Installs psutil for the soak, and matplotlib for its plots and the benchmarks' chart.
set -eu
cd "$(dirname "$0")/../.."

# shellcheck source=tools/uv.sh
. tools/uv.sh
install_into .venv -c constraints.txt -r tests/soak/requirements.txt
