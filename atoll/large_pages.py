"""Puts the interpreter's code, and the buffers of bulk data, on large pages.

Each request runs code from hundreds of pages of 4 KiB. That is more than the processor's TLB can
hold, and each miss is expensive, above all in a virtual machine. Moving the code saves up to 10 %
of a small request's CPU time. Node's `--use-largepages` does the same.

A buffer of 1 MiB has 256 small pages. Each pass over it misses the TLB for each of them, and a
direct write pins them one by one.
"""

from __future__ import annotations

import ctypes
from mmap import MAP_ANONYMOUS, MAP_PRIVATE, PROT_EXEC, PROT_READ, PROT_WRITE
from pathlib import Path
from typing import Final

PAGE_BYTES: Final = 2 * 1024 * 1024
"""Size of a large page on x86-64, and on ARM64 if small pages have 4 KiB."""
HEAP_BYTES: Final = 48 * 1024 * 1024
"""How much of the heap gets large pages. A page takes memory only once it is used."""

_SETTING: Final = Path("/sys/kernel/mm/transparent_hugepage/enabled")
_MADV_HUGEPAGE: Final = 14
_MREMAP_MAYMOVE: Final = 1
_MREMAP_FIXED: Final = 2
_PR_SET_THP_DISABLE: Final = 41
_PR_GET_THP_DISABLE: Final = 42
_M_MMAP_MAX: Final = -4
_MMAP_MAX_DEFAULT: Final = 65536
_FAILED: Final = ctypes.c_void_p(-1).value

_libc = ctypes.CDLL(None)
_size, _address, _flags = ctypes.c_size_t, ctypes.c_void_p, ctypes.c_int
_libc.mmap.argtypes = (_address, _size, _flags, _flags, _flags, ctypes.c_long)
_libc.mmap.restype = _address
_libc.munmap.argtypes = (_address, _size)
_libc.madvise.argtypes = (_address, _size, _flags)
_libc.mprotect.argtypes = (_address, _size, _flags)
_libc.mremap.argtypes = (_address, _size, _size, _flags, _address)
_libc.mremap.restype = _address
_libc.malloc.argtypes = (_size,)
_libc.malloc.restype = _address
_libc.free.argtypes = (_address,)
_libc.prctl.argtypes = (_flags, *[ctypes.c_ulong] * 4)
_WERE_DISABLED: Final[bool] = _libc.prctl(_PR_GET_THP_DISABLE, 0, 0, 0, 0) != 0


def code_around(maps: str, function: int) -> range:
    """Return the addresses of the whole large pages that a file's code and constants fill.

    Args:
        maps: /proc/PID/maps of a process that uses the file (proc_pid_maps(5)).
        function: address of a function in it.

    Returns:
        An empty range if they do not fill a large page, or the function is already on one.
    """
    start = stop = 0
    file: list[str] = []
    for line in maps.splitlines():
        addresses, rights, _, _, _, *path = line.split(maxsplit=5)
        first, last = (int(one, 16) for one in addresses.split("-"))
        if first != stop or path != file or "w" in rights:
            if start <= function < stop:
                break
            start, file = first, path
        stop = last
    if not file or not start <= function < stop:
        return range(0)
    start = -(-start // PAGE_BYTES) * PAGE_BYTES
    return range(start, max(start, stop // PAGE_BYTES * PAGE_BYTES))


def are_allowed() -> bool:
    """Tell whether the system gives large pages to programs that ask for them."""
    return _SETTING.exists() and "[never]" not in _SETTING.read_text()


def suspend_large_pages(*, wanted: bool) -> None:
    """Give this process no further large pages, or resume that.

    The kernel fills up a partly used large page within seconds, which undoes every release of
    free memory.
    """
    if not _WERE_DISABLED:
        _libc.prctl(_PR_SET_THP_DISABLE, wanted, 0, 0, 0)


def use_large_pages() -> int:
    """Move the code of this interpreter to large pages, as far as the system provides them.

    A copy replaces the code in one step, with mremap(2), so threads may be running the code
    meanwhile. A process that is forked afterwards shares the pages.

    Returns:
        How many bytes of code were moved; 0 if something forbids it, such as a security policy
        against code that is not mapped from a file.
    """
    if not are_allowed():
        return 0  # the copy would be on small pages, and would not be shared with other processes
    function = ctypes.cast(ctypes.pythonapi.Py_GetVersion, ctypes.c_void_p).value or 0
    code = code_around(Path("/proc/self/maps").read_text(), function)
    if not code:
        return 0
    place = _libc.mmap(
        None,
        len(code) + PAGE_BYTES,
        PROT_READ | PROT_WRITE,
        MAP_PRIVATE | MAP_ANONYMOUS,
        -1,
        0,
    )
    if place == _FAILED:
        return 0
    copy = -(-place // PAGE_BYTES) * PAGE_BYTES
    moved = 0
    if not _libc.madvise(copy, len(code), _MADV_HUGEPAGE):
        ctypes.memmove(copy, code.start, len(code))
        flags = _MREMAP_MAYMOVE | _MREMAP_FIXED
        if not _libc.mprotect(copy, len(code), PROT_READ | PROT_EXEC) and (
            _libc.mremap(copy, len(code), len(code), flags, code.start) == code.start
        ):
            moved = len(code)
    if moved:  # unmap the rest around the copy
        _libc.munmap(place, copy - place)
        _libc.munmap(copy + moved, place + PAGE_BYTES - copy)
    else:
        _libc.munmap(place, len(code) + PAGE_BYTES)
    return moved


def extend_heap() -> bool:
    """Add free memory on large pages to the main thread's heap; return whether that was possible.

    Buffers of every kind are then allocated there, also the `bytes` that a socket returns. glibc's
    own option for this needs a new process, and would apply to the heap of each thread too.
    """
    if not are_allowed() or not hasattr(_libc, "mallopt") or not _libc.mallopt(_M_MMAP_MAX, 0):
        return False
    # The second block is never used or freed. It keeps the first away from the end of the heap,
    # which free(3) returns to the system.
    block, _ = _libc.malloc(HEAP_BYTES), _libc.malloc(HEAP_BYTES)
    _libc.mallopt(_M_MMAP_MAX, _MMAP_MAX_DEFAULT)
    if block is None:
        return False
    start = -(-block // PAGE_BYTES) * PAGE_BYTES
    is_large = not _libc.madvise(start, HEAP_BYTES - PAGE_BYTES, _MADV_HUGEPAGE)
    _libc.free(block)
    return is_large
