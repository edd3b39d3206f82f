"""A standby's lag under half of the peak write rate, and verification against `rclone check`.

Both sites and the client share this machine. The peak is that of 4 KiB PUTs while the standby
follows. The lag is the age of the time up to which the standby states that it is complete, which
no write's delay exceeds.
"""

from __future__ import annotations

import itertools
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from functools import partial
from pathlib import Path

import trio

from atoll.aws.s3_client import S3Client, S3Endpoint
from atoll.aws.xml import document
from atoll.world import real_world
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.imports import call, rclone_remote
from benchmarks.load import HOST, KIB, program
from benchmarks.open_loop import OpenLoop, Outcome
from benchmarks.report import Row, compare, ratio_row, value_row
from benchmarks.signing import Signer
from storage.node.running import Running, run_on_cloud
from storage.node.site_record import read_site

BUCKET, ARN = "data", "arn:aws:s3:::data"
SIZE_BYTES, CONNECTIONS, PEAK_S = 4 * KIB, 32, 3
LOAD_S, CATCH_UP_S_MAX, PROGRESS_S = 20, 120, 10


def run(quick: bool) -> list[Row]:
    """Measure while writing 100,000 objects; a fifth of that if quick."""
    objects = 20_000 if quick else 100_000
    with (
        tempfile.TemporaryDirectory() as name,
        Cloud(Path(name, "a")) as primary,
        Cloud(Path(name, "b")) as standby,
    ):
        path = primary.create(BUCKET)
        put = partial(primary.worker.many, "PUT", size_bytes=SIZE_BYTES)
        alone = put(f"{path}a", CONNECTIONS, PEAK_S)
        _report(f"the peak without a standby is {alone.requests_per_s:,.0f} PUT/s")
        invitation = subprocess.check_output([ATOLL, "site", "token", "--data", primary.data])
        command = (ATOLL, "site", "follow", f"http://{HOST}:{primary.port}", "--data", standby.data)
        call(command, {"ATOLL_SITE_TOKEN": invitation.decode().strip()})
        _lags_s(standby, 0)
        peak = put(f"{path}p", CONNECTIONS, PEAK_S)
        _report(f"the peak is {peak.requests_per_s:,.0f} PUT/s")
        _lags_s(standby, 0)
        span_s = LOAD_S / 2 if quick else LOAD_S
        outcome, lag_s = _load(primary, standby, path, peak.requests_per_s / 2, span_s)
        subject = f"{outcome.served_per_s:,.0f} of at most {peak.requests_per_s:,.0f} PUT/s"
        _report(f"the lag is {lag_s:.1f} s at {subject}")
        written = alone.requests + peak.requests + len(outcome.latencies_s)
        while written < objects:
            written += put(f"{path}{written}-", CONNECTIONS, 1).requests
        _report(f"{written:,} objects are written")
        return [
            value_row("PUT/s before a standby shares the machine", alone.requests_per_s),
            value_row(f"standby's lag at {subject}, 99th percentile, s", lag_s, at_most=5),
            *_verifications(primary, standby, written),
        ]


def _report(progress: str) -> None:
    print(f"\n  {time.strftime('%X')} {progress}", end="", flush=True)


def _load(
    primary: Cloud, standby: Cloud, path: str, rate_per_s: float, span_s: float
) -> tuple[Outcome, float]:
    """Write at a fixed rate; return the outcome and the 99th percentile of the lag."""
    token, numbers = primary.worker.headers["X-Auth-Token"], itertools.count()
    headers = f"Host: {HOST}\r\nX-Auth-Token: {token}\r\nContent-Length: {SIZE_BYTES}\r\n\r\n"

    def head() -> bytes:
        return f"PUT {path}{next(numbers)} HTTP/1.1\r\n{headers}".encode()

    loop = OpenLoop([primary.port], head, os.urandom(SIZE_BYTES), 8 * CONNECTIONS)
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(loop.run, rate_per_s, 0, span_s)
        lags_s = _lags_s(standby, span_s)
    return load.result(), statistics.quantiles(lags_s, n=100, method="inclusive")[-1]


def _lags_s(standby: Cloud, span_s: float) -> list[float]:
    """Sample the lag until the standby has everything that is written within a time."""
    end_s = time.time() + span_s

    async def sample(running: Running) -> list[float]:
        lags_s: list[float] = []
        while (record := (await read_site(running.node.store))[0]).complete_ms < 1000 * end_s:
            lags_s.append(time.time() - record.complete_ms / 1000)
            if len(lags_s) % (10 * PROGRESS_S) == 0:
                _report(f"the standby's backlog is {record.backlog:,} {record.problem}".strip())
            await trio.sleep(0.1)
        return lags_s

    return run_on_cloud(standby.data, sample, span_s + CATCH_UP_S_MAX)


def _verifications(primary: Cloud, standby: Cloud, objects: int) -> Iterator[Row]:
    there, rclone = standby.signer(), program("rclone", "rclone")
    variables = rclone_remote("A", primary.signer()) | rclone_remote("B", there)
    variables["ATOLL_REPLICATION_SECRET"] = there.secret

    def timed(*command: object) -> float:
        started_s = time.monotonic()
        call(command, variables)
        spent_s = time.monotonic() - started_s
        _report(f"{Path(str(command[0])).name} {command[1]} took {spent_s:.1f} s")
        return spent_s

    target = (ARN, f"http://{HOST}:{there.port}/{BUCKET}", "--user", there.access_key)
    call((ATOLL, "replication", "add-target", *target, "--data", primary.data), variables)
    trio.run(_add_rule, primary.signer())
    _lags_s(standby, 0)
    reference_s = timed(rclone, "check", "--fast-list", f"a:{BUCKET}", f"b:{BUCKET}")
    for group, data in ("site", standby.data), ("replication", primary.data):
        name, before = f"{group} verify of {round(objects, -3):,} objects", _loopback_bytes()
        verify = partial(timed, ATOLL, group, "verify", "--data", data)
        times = compare(1, verify, lambda: reference_s)
        yield ratio_row(f"{name}, s; against rclone check", times, at_most=1.0)
        traffic = (_loopback_bytes() - before) / objects
        yield value_row(f"{name} of 4 KiB, bytes sent for each", traffic, at_most=SIZE_BYTES / 8)


def _loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().partition(" lo:")[2].split()[0])


async def _add_rule(server: Signer) -> None:
    url, enabled = f"http://{HOST}:{server.port}", ("Status", "Enabled")
    endpoint = S3Endpoint(url=url, access_key=server.access_key, secret=server.secret)
    rule = ("Rule", (enabled, ("Destination", (("Bucket", ARN),))))
    async with aclosing(S3Client(real_world(), endpoint)) as client:
        for name, body in (
            ("versioning", document("VersioningConfiguration", [enabled])),
            ("replication", document("ReplicationConfiguration", [rule])),
        ):
            await client.request("PUT", BUCKET, query={name: ""}, body=body)
