#!/bin/sh
# Makes the environment .venv and builds Atoll into it; `make` calls it when its inputs changed.
#
#   tools/install.sh run     what a cloud needs
#   tools/install.sh check   the environment for checks and quick tests, without any server
#   tools/install.sh test    both
#
# What the machine lacks (Python 3.11 or later with headers, a C compiler) is installed with
# apt-get, as root or through sudo; root gets what servers need as well. PYTHON names an interpreter
# to use instead of looking for one.
set -eu
cd "$(dirname "$0")/.."

kind=${1:-run}
case $kind in
    run) target=. ;;
    check | test) target='.[test]' ;;
    *) echo "usage: $0 run|check|test" >&2; exit 2 ;;
esac

say() { echo "install: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh

# Whether a Python is new enough.
is_new_enough() {
    "$1" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null
}

# Print the first Python that is new enough. The system's come first: distributions build them with
# profiles, which version tools seldom do, and those take up to half as long again.
find_python() {
    system="/usr/bin/python3.13 /usr/bin/python3.12 /usr/bin/python3.11"
    for candidate in ${PYTHON:-$system python3.13 python3.12 python3.11 python3}; do
        if is_new_enough "$candidate"; then
            echo "$candidate"
            return
        fi
    done
}

# Print the Debian package names (with prefix pythonX.Y) that a Python lacks.
lacks() {
    "$1" - <<'PYTHON'
import importlib.util, os, sys, sysconfig
name = f"python{sys.version_info.major}.{sys.version_info.minor}"
if importlib.util.find_spec("ensurepip") is None:
    print(f"{name}-venv")
if not os.path.exists(os.path.join(sysconfig.get_path("include"), "Python.h")):
    print(f"{name}-dev")
PYTHON
}

missing=
command -v cc >/dev/null || missing="gcc libc6-dev"
if [ -x .venv/bin/python ] && is_new_enough .venv/bin/python; then
    python=.venv/bin/python
else
    rm -rf .venv
    python=$(find_python)
fi
if [ -z "$python" ]; then
    python=python3.11
    missing="$missing python3.11 python3.11-venv python3.11-dev"
else
    missing="$missing $(lacks "$python")"
fi
if [ "$kind" != check ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    # Networks are root's: nobody else is asked for a password on their account.
    command -v dnsmasq >/dev/null || missing="$missing dnsmasq-base"
    command -v ip >/dev/null || missing="$missing iproute2"
    command -v haproxy >/dev/null || missing="$missing haproxy"
    command -v ssh >/dev/null || missing="$missing openssh-client"
    ldconfig -p | grep -q libnftables.so.1 || missing="$missing libnftables1"
    missing="$missing $(tools/servers.sh --missing)"
fi
# shellcheck disable=SC2086 - a list of words
case $missing in *[!\ ]*) apt_install $missing ;; esac

# The image for the first servers is built while the environment waits for its packages.
image=
if [ "$kind" != check ] && [ ! -e build/tiny.qcow2 ] && [ -z "$(tools/servers.sh --missing)" ]; then
    tools/servers.sh build/tiny.qcow2 &
    image=$!
fi
[ -d .venv ] || "$python" -m venv .venv

say "building for $kind (the first time takes a minute)"
if [ ! -x .venv/bin/uv ]; then
    .venv/bin/python -m pip --quiet --disable-pip-version-check --no-input install -c constraints.txt uv
fi
# shellcheck source=tools/uv.sh
. tools/uv.sh
# The build tools stand in .venv at pinned versions, so a build needs no environment of its own.
install_into .venv -c constraints.txt setuptools cffi mypy types-cffi
# The compat mode names this folder in a .pth file; the default one would run an import hook at
# every start of Python, 8 ms for each process of a cloud (and warns of itself no less).
export PYTHONWARNINGS=ignore
install_into .venv -c constraints.txt --no-build-isolation \
    --config-settings editable_mode=compat -e "$target"

# Modules are compiled as they are imported: once and now, not by each process of the first cloud.
.venv/bin/python -c 'from atoll.registry import ROLES, load
for path in ROLES.values(): load(path)'

[ -z "$image" ] || wait "$image" || say "there is no image for servers; make build/tiny.qcow2 says why"

[ "$kind" != test ] || touch .venv/installed-run .venv/installed-check
touch ".venv/installed-$kind"
