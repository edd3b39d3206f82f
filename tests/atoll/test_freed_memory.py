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


def new_pages(choice: str, program: str = PROGRAM) -> int:
    """Return how many pages a process gets for buffers such as it had before."""
    command = [sys.executable, "-c", program, choice]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if "no mallopt" in done.stderr:
        pytest.skip("this C library always returns them")
    return int(done.stdout)


@pytest.mark.process
def test_buffers_are_used_again() -> None:
    assert new_pages("keep") < new_pages("return") / 10


THREADS = """
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from atoll.freed_memory import keep_freed_memory, share_one_heap

if not keep_freed_memory():
    sys.exit("no mallopt")
if sys.argv[1] == "share":
    share_one_heap()

def resident_pages():
    return int(Path("/proc/self/statm").read_text().split()[1])

before, threads = resident_pages(), [ThreadPoolExecutor(1) for _ in range(6)]
for thread in threads:
    thread.submit(lambda: len(b"x" * (4 << 20))).result()
print(resident_pages() - before)
"""


@pytest.mark.process
def test_threads_reuse_each_others_buffers() -> None:
    assert new_pages("share", THREADS) < new_pages("separate", THREADS) / 2


BURST = """
import sys, trio, trio.testing
from pathlib import Path
from atoll.freed_memory import RELEASE_INTERVAL_S, keep_freed_memory, release_freed_memory

if not keep_freed_memory():
    sys.exit("no mallopt")

def resident_pages():
    return int(Path("/proc/self/statm").read_text().split()[1])

async def main():
    before = resident_pages()
    survivors = [b"x" * (1 << 20) for _ in range(60)][19::20]
    with trio.move_on_after(RELEASE_INTERVAL_S + 1):
        await release_freed_memory(lambda: float(sys.argv[1]) * trio.current_time())
    print(resident_pages() - before)

trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
"""


@pytest.mark.long
@pytest.mark.process
def test_only_a_busy_process_keeps_the_memory_of_a_burst() -> None:
    assert new_pages("0.1", BURST) < new_pages("0.9", BURST) / 10
