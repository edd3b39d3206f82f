#!/bin/sh
# Makes the environment .venv and builds Atoll into it; `make` calls it when its inputs changed.
#
#   tools/install.sh run            what a cloud needs
#   tools/install.sh run --setup    the same; for root, `atoll setup` runs meanwhile
#   tools/install.sh test           also the Python packages of checks and tests (alias: check)
#
# What the machine lacks (Python 3.11 or later with headers, a C compiler, OpenSSL's headers) is
# installed with apt-get or dnf, as root or through sudo. Other users get the command to pass on.
# PYTHON names an interpreter to use instead of looking for one.
set -eu
cd "$(dirname "$0")/.."

kind=${1:-run}
case $kind in
    run) target=. ;;
    check | test) target='.[test]' ;;
    *) echo "usage: $0 run [--setup] | test" >&2; exit 2 ;;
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
    system="/usr/bin/python3 /usr/bin/python3.14 /usr/bin/python3.13 /usr/bin/python3.12"
    others="python3.14 python3.13 python3.12 python3.11 python3"
    for candidate in ${PYTHON:-$system /usr/bin/python3.11 $others}; do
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

# Install packages by their names in Debian.
install_packages() {
    if command -v apt-get >/dev/null || ! command -v dnf >/dev/null; then
        apt_install "$@"
        return
    fi
    names=$(echo "$@" | sed 's/libc6/glibc/; s/libssl/openssl/; s/-venv//g; s/-dev/-devel/g')
    need_root "dnf install -y $names"
    # shellcheck disable=SC2086 # a list of words
    $as_root dnf -q -y install $names
}

missing=
command -v cc >/dev/null || missing="gcc libc6-dev"
echo '#include <openssl/ssl.h>' | cc -E - >/dev/null 2>&1 || missing="$missing libssl-dev"
if [ -x .venv/bin/python ] && is_new_enough .venv/bin/python; then
    python=.venv/bin/python
else
    rm -rf .venv
    python=$(find_python)
fi
if [ -n "$python" ]; then
    missing="$missing $(lacks "$python")"
elif [ -n "${PYTHON:-}" ]; then
    say "PYTHON=$PYTHON is not Python 3.11 or later"
    exit 2
else
    python=python3
    [ ! -e /usr/bin/python3 ] || python=python3.11 # the distribution's own is too old
    missing="$missing $python $python-venv $python-dev"
    python=/usr/bin/$python
fi
# shellcheck disable=SC2086 # a list of words
case $missing in *[!\ ]*) install_packages $missing ;; esac
[ -d .venv ] || "$python" -m venv .venv

say "building for $kind (the first time takes a minute)"
if [ ! -x .venv/bin/uv ]; then
    .venv/bin/python -m pip --quiet --disable-pip-version-check --no-input install -c constraints.txt uv
fi
# shellcheck source=tools/uv.sh
. tools/uv.sh
# The build tools stand in .venv at pinned versions, so a build needs no environment of its own.
install_into .venv -c constraints.txt setuptools cffi mypy types-cffi click trio typing-extensions

# The host is set up while Atoll is built; `atoll setup` imports only the last three packages above.
# Other users are not asked for a password here.
setup=
if [ "${2:-}" = --setup ] && [ "$(id -u)" = 0 ] && { command -v apt-get || command -v dnf; } >/dev/null; then
    .venv/bin/python -m atoll setup --yes >&2 &
    setup=$!
    trap wait EXIT # never leave the package manager running
fi
# The compat mode names this folder in a .pth file; the default one would run an import hook at
# every start of Python, 8 ms for each process of a cloud (and warns of itself no less).
export PYTHONWARNINGS=ignore
install_into .venv -c constraints.txt --no-build-isolation \
    --config-settings editable_mode=compat -e "$target"

# Compile modules once and now: a process that has dropped root's privileges can neither write
# bytecode here, nor read what root has written with a cloud's umask.
packages=$(dirname ./*/__init__.py | grep -v tests)
# shellcheck disable=SC2086 # a list of words
find .venv/lib $packages -name __pycache__ -user "$(id -u)" -prune -exec chmod -R a+rX {} + || true
# shellcheck disable=SC2086 # a list of words
.venv/bin/python -m compileall -q -j0 $packages
.venv/bin/python -c 'import alembic.command, sqlalchemy.dialects.sqlite
from atoll.registry import COMMANDS, ROLES, SERVICES, load
for path in *ROLES.values(), *(path for _, path in SERVICES.values()), COMMANDS["launch"][0]: load(path)'

[ -z "$setup" ] || wait "$setup"

touch .venv/installed-run
[ "$kind" = run ] || touch .venv/installed-check .venv/installed-test
