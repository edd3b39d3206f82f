#!/bin/sh
# Installs oidc-provider, a certified OpenID provider for Node.js, into build/oidc.
set -eu
cd "$(dirname "$0")/../.."

say() { echo "oidc: $*" >&2; }
[ ! -d build/oidc/node_modules/oidc-provider ] || exit 0
# shellcheck source=tools/apt.sh
. tools/apt.sh
command -v npm >/dev/null || apt_install npm
# Version 9 needs a newer Node.js than Debian 12 has.
npm install --prefix build/oidc --ignore-scripts --no-audit --no-fund oidc-provider@8.8.1
