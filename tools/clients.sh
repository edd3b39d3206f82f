#!/bin/sh
# Installs the S3 clients that tests/clients/s3 drives, as their users have them, clients of NBD, the
# RabbitMQ, PostgreSQL and MariaDB that tests start for themselves, Chromium for the dashboard, and
# what hosts and guests made of namespaces need; `make test-full` calls it.
#
#   tools/clients.sh         everything
#   tools/clients.sh aws     only this Python environment, which needs no root
#
# Programs come from the machine's packages (apt-get, as root or through sudo). Each file of
# tools/clients/ pins the packages of one Python environment, .venv-clients/<name>: some clients
# exclude each other, and one is there in two generations.
set -eu
cd "$(dirname "$0")/.."

. tools/uv.sh
. tools/apt.sh
say() { echo "clients: $*" >&2; }

build() {
    pins=tools/clients/$1.txt
    environment=.venv-clients/$1
    if ! cmp -s "$pins" "$environment/pins.txt"; then
        say "building $environment"
        rm -rf "$environment"
        "$uv" venv --quiet --python .venv/bin/python "$environment"
        install_into "$environment" --no-deps -r "$pins"
    fi
    cp "$pins" "$environment/pins.txt"
}

if [ $# != 0 ]; then
    build "$1"
    exit
fi

missing=
for program in memcached s3cmd rclone restic s3fs bindfs fusermount rabbitmq-server; do
    command -v "$program" >/dev/null || missing="$missing $program"
done
ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || missing="$missing postgresql"
[ -x /usr/sbin/mariadbd ] || missing="$missing mariadb-server-core mariadb-client-core"
command -v mariadb-dump >/dev/null || missing="$missing mariadb-client"
[ -x /usr/sbin/xfs_growfs ] || missing="$missing xfsprogs"
[ -x /usr/sbin/slapd ] || missing="$missing slapd"
[ -x /usr/sbin/nft ] || missing="$missing nftables"
[ -x /usr/sbin/nginx ] || missing="$missing nginx"
[ -x /usr/sbin/apache2 ] || missing="$missing apache2-bin"
command -v fio >/dev/null || missing="$missing fio"
command -v nbdcopy >/dev/null || missing="$missing libnbd-bin"
command -v busybox >/dev/null || missing="$missing busybox-static"
[ -x /usr/sbin/ovs-vswitchd ] || missing="$missing openvswitch-switch"
[ -x /usr/bin/ovs-testcontroller ] || missing="$missing openvswitch-testcontroller"
[ -x /usr/sbin/ethtool ] || missing="$missing ethtool"
[ -x /usr/sbin/dhclient ] || missing="$missing isc-dhcp-client"
[ -x /usr/sbin/haproxy ] || missing="$missing haproxy"
[ -x /usr/sbin/iptables ] || missing="$missing iptables"
command -v ip >/dev/null || missing="$missing iproute2"
command -v chromium >/dev/null || missing="$missing chromium fonts-dejavu-core fonts-inter"
if [ -n "$missing" ]; then
    # shellcheck disable=SC2046,SC2086 # a list of words
    apt_install $(echo $missing | sed 's/fusermount/fuse3/')
fi

for pins in tools/clients/*.txt; do
    build "$(basename "$pins" .txt)"
done
touch .venv-clients/installed
