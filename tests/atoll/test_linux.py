"""The system calls that conda-forge's Python lacks behave like Python's own."""

import errno
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from atoll import linux


def test_a_memory_file_is_not_inherited():
    with os.fdopen(linux.memfd_create("sample"), "w+b") as file:
        assert not os.get_inheritable(file.fileno())
        assert os.readlink(f"/proc/self/fd/{file.fileno()}").startswith("/memfd:sample")


def test_a_signal_reaches_the_process_of_a_descriptor():
    received = []
    previous = signal.signal(signal.SIGUSR2, lambda number, _: received.append(number))
    process = linux.pidfd_open(os.getpid())
    try:
        linux.pidfd_send_signal(process, signal.SIGUSR2)
    finally:
        os.close(process)
        signal.signal(signal.SIGUSR2, previous)
    assert received == [signal.SIGUSR2]


def test_a_missing_process_is_a_lookup_error():
    with pytest.raises(ProcessLookupError):
        linux.pidfd_open(2**22 + 1)  # above the kernel's highest pid


def test_cached_reads_without_pythons_support(monkeypatch, tmp_path):
    monkeypatch.setattr(linux, "_HAS_NOWAIT", False)
    buffer = bytearray(8)
    with (tmp_path / "file").open("w+b", buffering=0) as file:
        os.pwrite(file.fileno(), b"abcdef", 2**32)
        try:
            count = linux.read_cached(file.fileno(), memoryview(buffer)[2:], 2**32 + 1)
        except OSError as error:
            if error.errno != errno.EOPNOTSUPP:
                raise
            pytest.skip("this file system has no RWF_NOWAIT")
    assert (count, buffer) == (5, b"\0\0bcdef\0")


def test_a_read_that_would_wait_is_refused(monkeypatch):
    monkeypatch.setattr(linux, "_HAS_NOWAIT", False)
    reader, writer = os.pipe()
    with os.fdopen(reader), os.fdopen(writer, "w"), pytest.raises(OSError) as caught:
        linux.read_cached(reader, memoryview(bytearray(1)), -1)
    assert caught.value.errno in (errno.EAGAIN, errno.EOPNOTSUPP)


def test_the_nice_value_is_set_for_all_threads():
    code = """
import os
from concurrent.futures import ThreadPoolExecutor
from atoll.linux import set_nice
pool = ThreadPoolExecutor(1)
pool.submit(int).result()
set_nice(19)
print(os.nice(0), pool.submit(os.nice, 0).result())
"""
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "19 19\n"


def test_a_batch_thread_keeps_its_nice_value():
    def schedule():
        nice = os.nice(1)
        linux.schedule_as_batch()
        return os.sched_getscheduler(0), os.nice(0) - nice

    if os.sched_getscheduler(0) != os.SCHED_OTHER:
        pytest.skip("the tests run under another scheduling policy")
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(schedule).result() == (os.SCHED_BATCH, 0)
