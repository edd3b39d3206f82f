#!/bin/sh
# Installs the Debian packages of the programs that are missing.
#
#   tools/programs.sh PROGRAM[=PACKAGE]...
set -eu
cd "$(dirname "$0")/.."

say() { echo "programs: $*" >&2; }
# shellcheck source=tools/apt.sh
. tools/apt.sh

missing=
for program; do
    command -v "${program%=*}" >/dev/null || missing="$missing ${program#*=}"
done
# shellcheck disable=SC2086 # a list of words
[ -z "$missing" ] || apt_install $missing
