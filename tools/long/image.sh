#!/bin/sh
# Builds the container image into build/images without a registry, on a minimal Debian of this
# host's release. It needs root. WHEEL=dist/NAME.whl saves the compilation; arguments go to buildah.
set -eu
cd "$(dirname "$0")/../.."
say() { echo "image: $*" >&2; }
. tools/apt.sh
command -v buildah >/dev/null && command -v mmdebstrap >/dev/null || apt_install buildah mmdebstrap
mkdir -p build/images
folder=$(realpath build/images)
export ENGINE="unshare --mount buildah --root $folder/storage --runroot $folder/run" BASE=localhost/base

if ! $ENGINE inspect --type image $BASE >/dev/null 2>&1; then
    . /etc/os-release
    unshare --mount mmdebstrap --quiet --mode=root --variant=minbase --dpkgopt=force-unsafe-io \
        --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
        --dpkgopt='path-exclude=/usr/share/locale/*' "$VERSION_CODENAME" "$folder/base.tar"
    container=$($ENGINE from scratch)
    $ENGINE add --quiet "$container" "$folder/base.tar" /
    $ENGINE config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
    $ENGINE commit --quiet --rm "$container" $BASE
    rm "$folder/base.tar"
fi
# The host's certificate authorities, in case it reaches the package index through a proxy.
tools/image.sh --layers --pull-never --isolation chroot --build-arg PIP_CERT=/run/host.crt \
    --volume /etc/ssl/certs/ca-certificates.crt:/run/host.crt:ro "$@"
