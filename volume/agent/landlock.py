"""Runs a program without network access, and with access only to its folder and `/usr`.

This is the fallback for kernels that forbid namespaces. Landlock restricts files (see the kernel's
userspace-api/landlock) and seccomp denies sockets. The module imports nothing from Atoll, and fails
rather than run the program unconfined.
"""

from __future__ import annotations

import ctypes
import errno
import os
import struct
import sys

SYSTEM = (b"/usr", b"/bin", b"/lib", b"/lib64")
_SIGNALS = (b"kill", b"tkill", b"tgkill", b"rt_sigqueueinfo", b"rt_tgsigqueueinfo", b"pidfd_open")
DENIED = (*_SIGNALS, b"socket", b"io_uring_setup", b"truncate", b"chmod", b"fchmodat")
"""System calls that reach outside the folder and that Landlock's first version does not cover."""
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_PATH_BENEATH = 1
_ALL_RIGHTS, _READ_AND_EXECUTE = 2**13 - 1, 0b1101
_NO_NEW_PRIVILEGES = 38
_ALLOW, _FAIL = 0x7FFF0000, 0x50000 | errno.EPERM


def _checked(result: int, what: str) -> int:
    if result < 0:
        raise OSError(f"{what}: {os.strerror(ctypes.get_errno())}")
    return result


def _deny_files() -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    rules = _checked(libc.syscall(_CREATE_RULESET, struct.pack("Q", _ALL_RIGHTS), 8, 0), "Landlock")
    for path, rights in {**dict.fromkeys(SYSTEM, _READ_AND_EXECUTE), b".": _ALL_RIGHTS}.items():
        if (folder := libc.open(path, os.O_PATH | os.O_CLOEXEC)) >= 0:
            rule = struct.pack("=Qi", rights, folder)
            _checked(libc.syscall(_ADD_RULE, rules, _PATH_BENEATH, rule, 0), "Landlock")
    _checked(libc.prctl(_NO_NEW_PRIVILEGES, 1, 0, 0, 0), "prctl")
    _checked(libc.syscall(_RESTRICT_SELF, rules, 0), "Landlock")


def _deny_calls() -> None:
    library = ctypes.CDLL("libseccomp.so.2", use_errno=True)
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(_ALLOW))
    for name in DENIED:
        number = library.seccomp_syscall_resolve_name(name)
        _checked(library.seccomp_rule_add(rules, _FAIL, number, 0), "seccomp")
    _checked(library.seccomp_load(rules), "seccomp")


if __name__ == "__main__":
    try:
        _deny_calls()
        _deny_files()
        os.execvp(sys.argv[1], sys.argv[1:])  # noqa: S606 - the command comes from the agent
    except OSError as error:
        sys.exit(str(error))
