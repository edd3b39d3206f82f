"""The interpreter's code on large pages."""

import subprocess
import sys

import pytest

from atoll.large_pages import code_around

MAPS = """\
00400000-0041f000 r--p 00000000 fe:00 247702                             /usr/bin/python3.11
0041f000-006d2000 r-xp 0001f000 fe:00 247702                             /usr/bin/python3.11
006d2000-00946000 r--p 002d2000 fe:00 247702                             /usr/bin/python3.11
00946000-00a85000 rw-p 00545000 fe:00 247702                             /usr/bin/python3.11
00a85000-00aca000 rw-p 00000000 00:00 0
339f0000-33b68000 rw-p 00000000 00:00 0                                  [heap]
7f0000000000-7f0000100000 r-xp 00000000 fe:00 324311                     /usr/lib/small file.so
7f0000100000-7f0000a00000 r--p 00000000 00:00 0
"""
MOVED = """\
00400000-00800000 r-xp 00000000 00:00 0
00800000-00946000 r--p 00400000 fe:00 247702                             /usr/bin/python3.11
"""
ASK = """
import ctypes
from pathlib import Path
from atoll.large_pages import are_allowed, code_around, use_large_pages
function = ctypes.cast(ctypes.pythonapi.Py_GetVersion, ctypes.c_void_p).value
maps = Path("/proc/self/maps")
expected = len(code_around(maps.read_text(), function)) if are_allowed() else 0
assert use_large_pages() == expected
assert not expected or not code_around(maps.read_text(), function)
assert sum(range(1000)) == 499500 and sorted("atoll") == list("allot")
"""
HEAP = r"""
import re, sys
from pathlib import Path
from atoll.buffers import address_of, allocate
from atoll.freed_memory import keep_freed_memory
from atoll.large_pages import _libc, are_allowed, extend_heap

if not (are_allowed() and keep_freed_memory()):
    sys.exit("unsupported")
assert extend_heap()
for block in [_libc.malloc(4 << 20) for _ in range(50)]:
    _libc.free(block)  # so much free memory is returned to the system
address = address_of(allocate(4 << 20)) + (2 << 20)
areas = re.findall(r"(?ms)^(\w+)-(\w+) .*?^VmFlags:(.*?)$", Path("/proc/self/smaps").read_text())
[flags] = [flags for start, stop, flags in areas if int(start, 16) <= address < int(stop, 16)]
assert "hg" in flags.split(), flags
"""


def test_whole_pages_of_the_file_are_found() -> None:
    assert code_around(MAPS, 0x500000) == range(0x400000, 0x800000)
    assert not code_around(MAPS, 0x7F0000000010)  # less than a page
    assert not code_around(MAPS, 0x7FFFFFFFFFFF)  # nowhere
    assert not code_around(MOVED, 0x500000)  # done already


@pytest.mark.process
def test_the_interpreter_runs_on_large_pages() -> None:
    ran = subprocess.run([sys.executable, "-c", ASK], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stderr


@pytest.mark.process
def test_buffers_get_large_pages_even_after_the_heap_has_shrunk() -> None:
    ran = subprocess.run([sys.executable, "-c", HEAP], capture_output=True, text=True)
    if "unsupported" in ran.stderr:
        pytest.skip("needs glibc and transparent huge pages")
    assert ran.returncode == 0, ran.stderr
