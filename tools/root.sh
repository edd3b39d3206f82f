# Sourced, from the project's root, where a step needs root.

# Succeed if commands can run as root, and set `as_root` to the word that goes before them.
#
# sudo asks for a password only at a terminal, and only from a member of an administrators' group.
# SUDO replaces the word `sudo`; if it is set and empty, sudo is never used.
find_root() {
    as_root=
    [ "$(id -u)" != 0 ] || return 0
    [ -n "${SUDO-sudo}" ] && command -v sudo >/dev/null || return 1
    sudo -n true 2>/dev/null \
        || { [ -t 0 ] && id -nG | tr ' ' '\n' | grep -qxE 'sudo|wheel|admin' && sudo -v; } \
        || return 1
    as_root=${SUDO-sudo}
}

# Like `find_root`, but on failure print the command that root has to run: need_root COMMAND
need_root() {
    find_root && return
    say "packages are missing, and this user cannot install them. Run as root: $1"
    return 1
}
