"""Measures what the main S3 requests cost, on a real node and in the simulated cluster."""

import hashlib
import os
import socket
import sys
import time
from contextlib import suppress
from http.client import HTTPResponse
from pathlib import Path
from unittest.mock import patch

import trio

from atoll.compiled import INTERPRETED
from benchmarks.cloud import Cloud
from benchmarks.load import HOST
from storage.simulation.network import Pipe
from tests.budgets.counter import CALLS, MESSAGES, START, profiler
from tests.storage.simulation.sites import run_sites

BUDGETS = Path(__file__).with_name("budgets.toml")
OBJECTS = 50
BODY = bytes(range(256)) * 2
DEADLINE_S = 120


def requests():
    """Yield the name, method, path, query and body of each request."""
    paths = [f"/bucket/{number:03}" for number in range(OBJECTS)]
    yield from (("PUT", "PUT", path, "", BODY) for path in paths)
    yield from (("HEAD", "HEAD", path, "", b"") for path in paths)
    yield from (("GET", "GET", path, "", b"") for path in paths)
    yield from (("LIST", "GET", "/bucket", "list-type=2", b"") for _ in paths)
    yield from (("DELETE", "DELETE", path, "", b"") for path in paths)


def costs(totals, rank):
    """Return the cost of each kind of request, given the counters before and after each request.

    Timers, expired leases and background duties add to some requests, so the cost is not the mean
    of the counts, but the one with this rank.
    """
    steps = {}
    for (name, *_), before, after in zip(requests(), totals[:-1], totals[1:], strict=True):
        steps.setdefault(name, []).append(
            [new - old for old, new in zip(before, after, strict=True)]
        )
    return {
        name: {
            "calls": sorted(step[CALLS] for step in counts)[rank],
            "messages": sorted(step[MESSAGES] for step in counts)[rank],
        }
        for name, counts in steps.items()
    }


def measure_cluster():
    """Count in all processes of three simulated nodes with three copies, from S3's app down."""

    async def work(sites, _links):
        cells, totals = [0, 0], [(0, 0)]
        sys.setprofile(profiler(cells, Pipe.send))
        try:
            for _, method, path, query, body in requests():
                response = await sites[0].owner.request(method, path, query, body=body)
                assert response.status < 300, response
                await trio.sleep(0.001)  # until the slowest node has finished as well
                totals.append(tuple(cells))
        finally:
            sys.setprofile(None)
        return totals

    return costs(run_sites(work), rank=OBJECTS // 2)


def measure_node(folder):
    """Count in the worker and the disk process of a real node, from the HTTP server down."""
    hook = f"from tests.budgets import counter\ncounter.count_after_signal({str(folder)!r})\n"
    (folder / "sitecustomize.py").write_text(hook)
    cloud = Cloud(folder / "data", start_deadline_s=DEADLINE_S)
    with (
        patch.dict(os.environ, {"PYTHONPATH": str(folder), INTERPRETED: "1"}),
        cloud,
        socket.create_connection((HOST, cloud.port), DEADLINE_S) as connection,
    ):
        signer, pids = cloud.signer(), (cloud.worker.pid, cloud.disk.pid)
        for pid in pids:
            os.kill(pid, START)

        def send(method, path, query="", body=b""):
            target, sha256 = f"{path}?{query}".rstrip("?"), hashlib.sha256(body).hexdigest()
            head = signer.head(method, target, size_bytes=len(body), sha256=sha256)
            connection.sendall(head + body)
            with HTTPResponse(connection, method=method) as response:
                response.begin()
                text = response.read()
            assert response.status < 300, text
            return _totals_when_idle(folder, pids)

        totals = [send("PUT", "/bucket"), *(send(*request[1:]) for request in requests())]
    return costs(totals, rank=2)  # on a busy machine, most requests may find a lease expired


def _totals_when_idle(folder, pids):
    """Wait for the work that follows a response, and return the sums of the processes' counters."""

    def totals():
        cells = (memoryview((folder / str(pid)).read_bytes()).cast("q") for pid in pids)
        return tuple(map(sum, zip(*cells, strict=True)))

    deadline_s = time.monotonic() + DEADLINE_S
    while time.monotonic() < deadline_s:
        before = totals()
        if all(map(_is_asleep, pids)) and totals() == before:
            return before
        time.sleep(0.002)
    raise TimeoutError("the node does not come to rest")


def _is_asleep(pid):
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            if (thread / "stat").read_text().rpartition(") ")[2][0] != "S":
                return False
    return True
