#!/bin/sh
# Installs Debian's Prometheus and promtool, which test the alert rules and the dashboard's queries.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "prometheus: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
command -v prometheus >/dev/null && command -v promtool >/dev/null || apt_install prometheus
