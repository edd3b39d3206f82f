#!/bin/sh
# Installs the desktop that tests paste into: an X server, a terminal, and what presses its keys.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "desktop: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
dpkg -s xvfb xterm xdotool >/dev/null 2>&1 || apt_install xvfb xterm xdotool
