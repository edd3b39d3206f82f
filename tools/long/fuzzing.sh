#!/bin/sh
# Installs libFuzzer, with which the long tests of tests/native explore the native front and reader.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "fuzzing: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh
dpkg -s clang libclang-rt-dev >/dev/null 2>&1 || apt_install clang libclang-rt-dev
