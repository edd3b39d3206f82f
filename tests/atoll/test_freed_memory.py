"""Buffers of uploads are made of memory that the process has already."""

import subprocess
import sys

import pytest

PROGRAM = """
import resource, sys
from atoll.freed_memory import keep_freed_memory

if sys.argv[1] == "keep" and not keep_freed_memory():
    sys.exit("no mallopt")

def use_buffers():
    for _ in range(20):
        buffers = [b"x" * (1 << 20) for _ in range(6)]

use_buffers()
before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
use_buffers()
print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""


def new_pages(choice: str) -> int:
    """Return how many pages a process gets for buffers such as it had before."""
    command = [sys.executable, "-c", PROGRAM, choice]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if "no mallopt" in done.stderr:
        pytest.skip("this C library always returns them")
    return int(done.stdout)


@pytest.mark.process
def test_buffers_are_used_again() -> None:
    assert new_pages("keep") < new_pages("return") / 10
