#!/bin/sh
# Installs MinIO and its client from conda-forge into build/minio. Without micromamba, the tests
# that need them are skipped.
set -eu
cd "$(dirname "$0")/../.."
folder=$PWD/build/minio

[ ! -x "$folder/bin/minio" ] || exit 0
command -v micromamba >/dev/null || { echo "minio: not installed, micromamba is missing" >&2; exit 0; }
micromamba create -y -q -p "$folder" -c conda-forge minio-server=2025.01.20.14.49.07 minio-client
