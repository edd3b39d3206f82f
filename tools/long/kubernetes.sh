#!/bin/sh
# Installs csi-sanity, Kubernetes, Helm and a container runtime into build/kubernetes, for the tests of
# the CSI driver and the charts. It needs micromamba, Go and apt-get; without them they are skipped.
set -eu
cd "$(dirname "$0")/../.."
folder=$(realpath -m build/kubernetes)

say() { echo "kubernetes: $*" >&2; }

[ ! -x "$folder/bin/csi-sanity" ] || [ ! -x "$folder/conda/bin/helm" ] || exit 0
for program in micromamba go apt-get; do
    command -v $program >/dev/null || { say "not installed, $program is missing"; exit 0; }
done
[ -x "$folder/conda/bin/helm" ] || micromamba create -y -q -p "$folder/conda" -c conda-forge \
    kubernetes-server=1.34.3 kubernetes-node=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd
cd "$folder"
# Only unpacked: installing them would replace the machine's own runtime.
apt-get -qq -o APT::Sandbox::User=root download containerd runc busybox-static containernetworking-plugins
for package in *.deb; do
    dpkg-deb --extract "$package" debian
    rm "$package"
done
export GOPATH="$folder/go" GOMODCACHE="$folder/go/pkg/mod" GOCACHE="$folder/go-cache"
export GOBIN="$folder/bin" GOFLAGS="-buildvcs=false -modcacherw"
go install github.com/kubernetes-csi/csi-test/v5/cmd/csi-sanity@v5.6.0
