#!/bin/sh
# Builds each released version into build/<commit>, so that tests can fill data folders with it.
#
#   tools/long/released.sh [RELEASE]    by default, all of them
#
# Each is a git worktree. A version that a shallow clone's history lacks is not built.
set -eu
cd "$(dirname "$0")/../.."

# Tests also run a release's CSI driver, whose packages `install.sh run` leaves out.
install_csi() (
    cd "$1"
    grep -q '^csi = ' pyproject.toml || return 0
    # shellcheck source=tools/uv.sh
    . tools/uv.sh
    install_into .venv -c constraints.txt -r pyproject.toml --extra csi
)

commits=$(sed -n '/^RELEASES/,/^)/s/^ *"'"${1:-[0-9.]*}"'": "\([0-9a-f]*\)",$/\1/p' atoll/releases.py)
[ -n "$commits" ] || { echo "released: atoll/releases.py has no release ${1:-}" >&2; exit 2; }
for version in $commits; do
    folder=build/$version
    [ ! -e $folder/.venv/installed-long ] || continue
    if ! git cat-file -e "$version^{commit}" 2>/dev/null; then
        echo "released: skipping $version, which is not in this clone's history" >&2
        continue
    fi
    # --force: after `make clean` git still knows the folder.
    [ -e $folder/.git ] || git worktree add --quiet --force --detach $folder $version
    [ -e $folder/.venv/installed-run ] || $folder/tools/install.sh run
    install_csi $folder
    touch $folder/.venv/installed-long
done
