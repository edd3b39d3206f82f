# Sourced, from the project's root, where programs are needed: installs Debian's packages.

# shellcheck source=tools/root.sh
. tools/root.sh
no_services=$PWD/atoll/host/no-services

# Install packages with apt-get, as root or through sudo: apt_install PACKAGE...
#
# Debian enables and starts the services of a new package, but Atoll and its tests run their own.
# So the packages' scripts find atoll/host/no-services/ first in their PATH.
apt_install() {
    if ! command -v apt-get >/dev/null; then
        say "this machine needs $*; there is no apt-get here to install it with"
        return 1
    fi
    need_root "apt-get update && apt-get install -y $*" || return 1
    say "installing $*"
    apt="$as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq -o Dpkg::Use-Pty=0"
    apt="$apt -o DPkg::Lock::Timeout=600" # others may be installing
    $apt update
    $apt -o "DPkg::Path=$no_services:/usr/sbin:/usr/bin:/sbin:/bin" \
        install -y --no-install-recommends "$@" >/dev/null
}
