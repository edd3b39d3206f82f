"""A cluster with far more work than it can do keeps serving, and its nodes keep in touch."""

import http.client
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from benchmarks.cloud import Cloud, request
from benchmarks.load import HOST, MIB
from benchmarks.open_loop import SHED
from benchmarks.overload import FACTOR, overload
from tests.storage.swift.test_swift_bulk import archive

pytestmark = [pytest.mark.long, pytest.mark.process]

BUSY_PROCESSES = 6
SERVED_RATIO_MIN = 0.2
"""Without shedding, the rate falls below a tenth of the peak. The benchmark has a stricter target,
which depends on whether the disk keeps its speed for the 10 GB that a run writes."""


@pytest.fixture
def cloud(tmp_path):
    cloud = Cloud(tmp_path / "data", ("--nodes", "4", "--workers", "1"), uses_tls=False)
    yield cloud
    cloud.stop()


def log_of(cloud):
    return cloud.data.with_suffix(".log").read_text()


def test_tenfold_load_is_shed_and_the_rest_is_served(cloud):
    cloud.start()
    result = overload(cloud, MIB, 10)
    outcome = result.outcome
    assert outcome.sent >= 0.9 * FACTOR * result.peak_per_s * outcome.duration_s
    assert outcome.statuses[SHED] > 0
    assert outcome.errors == 0
    metrics = request(cloud.port, "GET", "/-/metrics")[2].decode().splitlines()
    (shed,) = [line for line in metrics if line.startswith("atoll_requests_shed_total")]
    assert float(shed.split()[-1]) > 0
    assert "nothing was heard" not in log_of(cloud)
    assert outcome.served_per_s >= SERVED_RATIO_MIN * result.peak_per_s


def test_parallel_archives_on_a_busy_machine_are_stored(cloud):
    def upload(number):
        body = archive(*((f"{number}-{file}", bytes(1024)) for file in range(1000)))
        headers = {**cloud.worker.headers, "Accept": "application/json"}
        with closing(http.client.HTTPConnection(HOST, cloud.port, timeout=120)) as connection:
            connection.request("PUT", f"{prefix}?extract-archive=tar", body, headers)
            return json.load(connection.getresponse())["Number Files Created"]

    with ExitStack() as stack:
        cores = os.sched_getaffinity(0)
        stack.callback(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, {min(cores)})  # all processes inherit it
        cloud.start()
        prefix = cloud.create("archives")
        for _ in range(BUSY_PROCESSES):
            busy = stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"]))
            stack.callback(busy.kill)
        with ThreadPoolExecutor(8) as pool:
            assert list(pool.map(upload, range(8))) == [1000] * 8
    assert "nothing was heard" not in log_of(cloud)
