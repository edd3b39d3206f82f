"""System calls that some builds of Python lack.

conda-forge builds Python against an old C library, so its `os` has no `memfd_create`, `pidfd_open`
or `RWF_NOWAIT`, although the kernel that it runs on does.
"""

from __future__ import annotations

import ctypes
import os
import re
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

_PIDFD_SEND_SIGNAL: Final = 424  # numbers from 424 on are the same on every architecture
_PIDFD_OPEN: Final = 434
_SCHED_SETATTR: Final = {"x86_64": 314, "aarch64": 274}
_SCHED_ATTR: Final = struct.Struct("IIQiIQQQ")
_BATCH_SLICE_NS: Final = 20_000_000
_PR_SET_IO_FLUSHER: Final = 57
_MFD_CLOEXEC: Final = 1
_RWF_NOWAIT: Final = 8
_AT_FDCWD: Final = -100
_RENAME_EXCHANGE: Final = 2
_HAS_NOWAIT: Final = hasattr(os, "RWF_NOWAIT")
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


class _Iovec(ctypes.Structure):
    _fields_ = (("base", ctypes.c_void_p), ("length", ctypes.c_size_t))


def memfd_create(name: str) -> int:
    """Return the descriptor of a new file in memory; it is closed on exec."""
    return _checked(_LIBC.memfd_create(os.fsencode(name), _MFD_CLOEXEC))


def pidfd_open(pid: int) -> int:
    """Return a descriptor that refers to a process; raises ProcessLookupError."""
    return _syscall(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, signal_number: int) -> None:
    """Send a signal to the process of a descriptor; raises ProcessLookupError."""
    _syscall(_PIDFD_SEND_SIGNAL, pidfd, signal_number, 0, 0)


def exchange_paths(first: Path, second: Path) -> None:
    """Swap two files or folders of one file system atomically."""
    _checked(_LIBC.renameat2(_AT_FDCWD, bytes(first), _AT_FDCWD, bytes(second), _RENAME_EXCHANGE))


def schedule_as_batch() -> None:
    """Let other threads go before this one and those that it starts, with the same share of CPU.

    It no longer preempts others when it wakes, and from Linux 6.12 on its long time slice lets
    them preempt it. This is only a hint, so it does nothing where the system refuses it.
    """
    number = _SCHED_SETATTR.get(os.uname().machine)
    if number is not None and os.sched_getscheduler(0) == os.SCHED_OTHER:
        fields = _SCHED_ATTR.size, os.SCHED_BATCH, 0, os.nice(0), 0, _BATCH_SLICE_NS, 0, 0
        _LIBC.syscall(ctypes.c_long(number), 0, _SCHED_ATTR.pack(*fields), 0)


def set_io_flusher() -> None:
    """Declare that writeback waits for this thread, and the threads and programs that it starts.

    Their allocations then never wait for writeback, which would be a deadlock.

    Raises:
        OSError: this needs Linux 5.6 and `CAP_SYS_RESOURCE`.
    """
    _checked(_LIBC.prctl(_PR_SET_IO_FLUSHER, *map(ctypes.c_ulong, (1, 0, 0, 0))))


def kernel_version() -> tuple[int, ...]:
    """Return the major and minor version of the running kernel."""
    return tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))


def set_nice(nice: int) -> None:
    """Set the nice value of all threads of this process; Linux keeps one for each thread.

    Raises:
        PermissionError: a lower value needs `RLIMIT_NICE` or `CAP_SYS_NICE`.
    """
    os.setpriority(os.PRIO_PROCESS, 0, nice)  # first, because new threads inherit it
    for thread in Path("/proc/self/task").glob("*"):
        with suppress(ProcessLookupError):
            os.setpriority(os.PRIO_PROCESS, int(thread.name), nice)


def read_cached(fd: int, buffer: memoryview, offset: int) -> int:
    """Read into a buffer of bytes from the page cache only, and return how many were read.

    Raises:
        BlockingIOError: the read would have to wait for the disk.
    """
    if _HAS_NOWAIT:
        return os.preadv(fd, [buffer], offset, _RWF_NOWAIT)
    memory = (ctypes.c_char * len(buffer)).from_buffer(buffer)
    vector = _Iovec(ctypes.addressof(memory), len(buffer))
    try:
        position = ctypes.c_int64(offset)
        return _checked(_LIBC.preadv2(fd, ctypes.byref(vector), 1, position, _RWF_NOWAIT))
    finally:
        del memory  # a traceback would otherwise keep the caller's buffer exported


def _syscall(*arguments: int) -> int:
    return _checked(_LIBC.syscall(*map(ctypes.c_long, arguments)))


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
