"""Counts Atoll's Python calls, and its messages between processes, with `sys.setprofile`.

A call counts if it enters a function of Atoll, or goes from there to another package. What happens
inside other packages does not count. Neither do the standard library and comprehensions, which
differ between versions of Python, nor resumptions of a coroutine, which depend on timing.
"""

import mmap
import os
import signal
import socket
import sys
import sysconfig
import threading
import time
from opcode import opmap
from pathlib import Path

ROOT = Path(__file__).parents[2]
CALLS, MESSAGES = range(2)
CELLS_BYTES = 16
START = signal.SIGRTMIN
_NOT_PRODUCT = (".", "tests/", "benchmarks/", "storage/simulation/", "atoll/world/simulated")
_STANDARD = (sysconfig.get_path("stdlib"), "<frozen")
_INLINED = ("<listcomp>", "<dictcomp>", "<setcomp>")
_SENDS = ("send", "sendall", "sendmsg")
_PRODUCT, _LIBRARY, _IGNORED = range(3)


def _owner(file):
    if file == __file__:
        return _IGNORED
    if file.startswith(f"{ROOT}/"):
        return _LIBRARY if file.removeprefix(f"{ROOT}/").startswith(_NOT_PRODUCT) else _PRODUCT
    return _IGNORED if file.startswith(_STANDARD) and "site-packages" not in file else _LIBRARY


_known = {}
"""By the id of a code object, whose hash is slow: its owner, its first offset, and itself."""


def _describe(code):
    start = -1 if code.co_name in _INLINED else 2 * code.co_code[::2].index(opmap["RESUME"])
    description = _known[id(code)] = _owner(code.co_filename), start, code
    return description


def profiler(cells, simulated_send=None):
    """Return a profile function that adds to `cells[CALLS]` and `cells[MESSAGES]`.

    A message is Atoll's write to a Unix socket, or a call of the function `simulated_send`.
    """
    send_code = simulated_send and simulated_send.__code__

    def profile(frame, event, function):
        if event == "call":
            code = frame.f_code
            owner, start, _ = _known.get(id(code)) or _describe(code)
            if owner == _IGNORED or frame.f_lasti > start:
                return
            if owner == _LIBRARY and frame.f_back is not None:
                caller = frame.f_back.f_code
                owner = (_known.get(id(caller)) or _describe(caller))[0]
            cells[CALLS] += owner == _PRODUCT
            cells[MESSAGES] += code is send_code
        elif event == "c_call" and function.__name__ in _SENDS:
            sender = function.__self__
            is_local = isinstance(sender, socket.socket) and sender.family == socket.AF_UNIX
            cells[MESSAGES] += is_local and _owner(frame.f_code.co_filename) == _PRODUCT

    return profile


def count_after_signal(folder):
    """Let the forks of this process count into the file FOLDER/PID once they get `START`.

    In them, `time.monotonic` stands still. The store times its disk with that clock, and takes
    other paths if the disk seems slow, as it does on a busy machine. trio's timers keep running.
    """
    monotonic, forked_s, profile, is_counting = time.monotonic, None, None, False

    def prepare():  # before the process drops root's privileges
        nonlocal forked_s, profile
        forked_s = monotonic()
        with Path(folder, str(os.getpid())).open("w+b") as file:
            file.truncate(CELLS_BYTES)
            profile = profiler(memoryview(mmap.mmap(file.fileno(), CELLS_BYTES)).cast("q"))

    def start(*_):
        nonlocal is_counting
        # Otherwise one pause on a busy machine would leave all 50 PUTs without a lease.
        if leases := sys.modules.get("storage.proxy.agreement.busy_leases"):
            leases.READS_MIN = 1
        is_counting = True
        sys.setprofile(profile)

    time.monotonic = lambda: forked_s or monotonic()
    threading.setprofile(lambda *event: is_counting and profile(*event))
    os.register_at_fork(after_in_child=prepare)
    signal.signal(START, start)
