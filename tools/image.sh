#!/bin/sh
# Builds the image localhost/atoll with $ENGINE, or the first one installed. Arguments go to it.
set -eu
cd "$(dirname "$0")/.."
engine=${ENGINE:-$(command -v docker || command -v podman || command -v buildah)} \
    || { echo "image: install docker, podman or buildah" >&2; exit 2; }
export BUILDAH_FORMAT=docker  # the OCI format has no health checks
exec $engine build --file Containerfile --tag localhost/atoll \
    ${BASE:+--build-arg "BASE=$BASE"} ${WHEEL:+--build-arg "WHEEL=$WHEEL"} "$@" .
