#!/bin/sh
# Runs `atoll up` or `atoll down` for `make`.
#
#   tools/cloud.sh up --detach --devices 3
#
# Networks and servers need root. With root or sudo, `up` sets the host up and starts the whole
# cloud. Without them it starts the store and its console, unless the user has chosen otherwise.
set -eu
cd "$(dirname "$0")/.."
atoll=$PWD/.venv/bin/atoll
# shellcheck source=tools/root.sh
. tools/root.sh

# A network agent that is installed as a service of its own lets an ordinary user run everything.
has_agent() { ls /etc/systemd/system/atoll-net-*.service >/dev/null 2>&1; }

# Succeed if these arguments, or a configuration file, decide which services run.
is_configured() {
    data=${ATOLL_DATA:-atoll-data} previous=
    for argument; do
        case $argument in
            --services* | --config* | --save | *control.services=*) return 0 ;;
            --data=*) data=${argument#*=} ;;
        esac
        [ "$previous" != --data ] || data=$argument
        previous=$argument
    done
    [ -e "$data/atoll.toml" ] || [ -e "$data/node.json" ]
}

if [ "$(id -u)" != 0 ] && { [ -z "${SUDO-sudo}" ] || has_agent; }; then
    exec "$atoll" "$@"
elif find_root; then
    if [ "$1" = up ] && { command -v apt-get || command -v dnf; } >/dev/null; then
        "$atoll" setup --yes >&2
    fi
    exec $as_root env ${ATOLL_DATA:+"ATOLL_DATA=$ATOLL_DATA"} "$atoll" "$@"
elif [ "$1" != up ] || is_configured "$@"; then
    exec "$atoll" "$@"
fi
"$atoll" "$@" --services dashboard
# shellcheck disable=SC2016 # the backquotes are text
echo '# This is the store and its console. To add servers, run `make down`, then `make up` with root or sudo.'
