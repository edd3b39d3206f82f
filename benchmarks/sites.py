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
from benchmarks.open_loop import OpenLoop
from benchmarks.report import Row, compare, ratio_row, value_row
from benchmarks.signing import Signer
from storage.node.running import Running, run_on_cloud
from storage.node.site_record import read_site

BUCKET, ARN = "data", "arn:aws:s3:::data"
SIZE_BYTES, CONNECTIONS, PEAK_S = 4 * KIB, 32, 3
LOAD_S, CATCH_UP_S_MAX = 20, 200


def run(quick: bool) -> list[Row]:
    """Measure while writing 100,000 objects; a third of that if quick."""
    objects, numbers = 33_000 if quick else 100_000, itertools.count()
    with (
        tempfile.TemporaryDirectory() as name,
        Cloud(Path(name, "a")) as primary,
        Cloud(Path(name, "b")) as standby,
        ThreadPoolExecutor(1) as pool,
    ):
        path, token = primary.create(BUCKET), primary.worker.headers["X-Auth-Token"]
        headers = f"Host: {HOST}\r\nX-Auth-Token: {token}\r\nContent-Length: {SIZE_BYTES}\r\n\r\n"

        def head() -> bytes:
            return f"PUT {path}{next(numbers)} HTTP/1.1\r\n{headers}".encode()

        invitation = subprocess.check_output([ATOLL, "site", "token", "--data", primary.data])
        command = (ATOLL, "site", "follow", f"http://{HOST}:{primary.port}", "--data", standby.data)
        call(command, {"ATOLL_SITE_TOKEN": invitation.decode().strip()})
        _lags_s(standby, 0)
        peak = primary.worker.many("PUT", f"{path}p", CONNECTIONS, PEAK_S, size_bytes=SIZE_BYTES)
        _lags_s(standby, 0)
        span_s = min(LOAD_S, objects / peak.requests_per_s)
        loop = OpenLoop([primary.port], head, os.urandom(SIZE_BYTES), 8 * CONNECTIONS)
        load = pool.submit(loop.run, peak.requests_per_s / 2, 0, span_s)
        lag_s = statistics.quantiles(_lags_s(standby, span_s), n=100, method="inclusive")[-1]
        load.result()
        written = next(numbers)
        subject = f"{written / span_s:,.0f} of at most {peak.requests_per_s:,.0f} PUT/s"
        written += peak.requests
        while written < objects:
            prefix = f"{path}{written}-"
            written += primary.worker.many("PUT", prefix, CONNECTIONS, 1, size_bytes=1).requests
        return [
            value_row(f"standby's lag at {subject}, 99th percentile, s", lag_s, at_most=5),
            *_verifications(primary, standby, written),
        ]


def _lags_s(standby: Cloud, span_s: float) -> list[float]:
    """Sample the lag until the standby has everything that is written within a time."""
    end_s = time.time() + span_s

    async def sample(running: Running) -> list[float]:
        lags_s: list[float] = []
        while (complete_s := (await read_site(running.node.store))[0].complete_ms / 1000) < end_s:
            lags_s.append(time.time() - complete_s)
            await trio.sleep(0.1)
        return lags_s

    return run_on_cloud(standby.data, sample, span_s + CATCH_UP_S_MAX)


def _verifications(primary: Cloud, standby: Cloud, objects: float) -> list[Row]:
    there, rclone = standby.signer(), program("rclone", "rclone")
    variables = rclone_remote("A", primary.signer()) | rclone_remote("B", there)
    variables["ATOLL_REPLICATION_SECRET"] = there.secret

    def timed(*command: object) -> float:
        started_s = time.monotonic()
        call(command, variables)
        return time.monotonic() - started_s

    target = (ARN, f"http://{HOST}:{there.port}/{BUCKET}", "--user", there.access_key)
    timed(ATOLL, "replication", "add-target", *target, "--data", primary.data)
    trio.run(_add_rule, primary.signer())
    _lags_s(standby, 0)
    reference_s = timed(rclone, "check", "--fast-list", f"a:{BUCKET}", f"b:{BUCKET}")
    return [
        ratio_row(
            f"{group} verify of {round(objects, -3):,.0f} objects, s; against rclone check",
            compare(1, partial(timed, ATOLL, group, "verify", "--data", data), lambda: reference_s),
            at_most=1.0,
        )
        for group, data in (("site", standby.data), ("replication", primary.data))
    ]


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
