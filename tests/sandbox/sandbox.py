"""A machine of its own for the tests marked `sandbox`: network, processes and /run.

Whatever they start or make is gone when they end, also after a crash. Nothing in there has a way
out: the only network that there is was made by the tests. tests/workers.py gives each test file
its own sandbox.
"""

import ctypes
import multiprocessing
import os
import signal
import subprocess
import sys
from collections.abc import Callable

INSIDE = "ATOLL_IN_SANDBOX"
"""An environment variable that is set inside a sandbox."""

_PREPARE = "mount -t tmpfs run /run && mkdir /run/netns && ip link set lo up"
_UNSHARE = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount", "--mount-proc")
ENTER = (*_UNSHARE, "sh", "-c", f'{_PREPARE} && exec "$@"', "sh")
"""Put before a command, it has the command run in a sandbox."""

_MOUNT_PROC = "mount --make-rprivate / && mount -t proc -o nosuid,nodev,noexec proc /proc"
_CLONE_NEWNS, _CLONE_NEWPID, _CLONE_NEWNET = 0x20000, 0x20000000, 0x40000000
_PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None, use_errno=True)


def die_with_parent() -> None:
    _libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def call_in_sandbox(function: Callable[[], None], deadline_s: float) -> None:
    """Call a function as `ENTER` runs a command, and exit. Only for a newly forked process."""
    if _libc.unshare(_CLONE_NEWNS | _CLONE_NEWPID | _CLONE_NEWNET):
        raise OSError(f"cannot create a sandbox: {os.strerror(ctypes.get_errno())}")
    init = multiprocessing.get_context("fork").Process(target=_init, args=[function])
    init.start()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the sandbox gets it too, and cleans up
    init.join(deadline_s)
    if init.is_alive():
        init.kill()
        raise TimeoutError(f"the sandbox did not end within {deadline_s} s")
    sys.exit(init.exitcode)


def _init(function: Callable[[], None]) -> None:
    die_with_parent()
    subprocess.run(["sh", "-c", f"{_MOUNT_PROC} && {_PREPARE}"], check=True)
    os.environ[INSIDE] = "1"
    function()
