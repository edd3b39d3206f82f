#!/bin/sh
# Installs Vault from conda-forge into build/vault. Without micromamba, the tests
# that need it are skipped.
set -eu
cd "$(dirname "$0")/../.."
folder=$PWD/build/vault

[ ! -x "$folder/bin/vault" ] || exit 0
command -v micromamba >/dev/null || { echo "vault: not installed, micromamba is missing" >&2; exit 0; }
micromamba create -y -q -p "$folder" -c conda-forge vault=2.0.1
