"""The dashboard in Chromium: long lists, and uploads against rclone.

Lists load page by page while the user scrolls; the first page is measured. The servers run on a
simulated host.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import trio

from benchmarks.load import Process
from benchmarks.report import Row, compare, ratio_row, value_row

THINGS = 1000
LOADS = 50
IDLE_SHARE = 0.03
_PAINT = """new Promise((tell) => new PerformanceObserver((seen) => {
  seen.getEntriesByName("first-contentful-paint").forEach((one) => tell(one.startTime));
}).observe({ type: "paint", buffered: true }))"""


def run(quick: bool) -> list[Row]:
    """Measure all of it."""
    from tests.dashboard.walking import chromium

    with tempfile.TemporaryDirectory(prefix="atoll-bench-") as folder, chromium() as browser:
        rows = list(_objects(browser, Path(folder), 256 if quick else 2048))
        return [*rows, *_servers(browser, Path(folder), THINGS // 10 if quick else THINGS)]


def _list(walk: Any, path: str, name: str, cpu_s: Callable[[], float]) -> Iterator[Row]:
    paints = []
    for _ in range(5):
        walk.open(path)
        paints.append(walk.page.evaluate(_PAINT))
    yield value_row(f"{name}, first paint ms", statistics.median(paints), at_most=300)
    walk.page.goto("about:blank")
    begin_s = cpu_s()
    for _ in range(LOADS):
        assert "Show more" in walk.page.request.get(walk.url + path).text()
    yield value_row(f"{name}, server CPU ms", (cpu_s() - begin_s) * 1000 / LOADS, at_most=20)


def _objects(browser: Any, folder: Path, large_mib: int) -> Iterator[Row]:
    from tests.dashboard.walking import Walk, real_store

    small, large, numbers = folder / "small", folder / "large", count()
    small.mkdir()
    for number in range(THINGS):
        (small / f"{number}.bin").write_bytes(os.urandom(4096))
    with large.open("wb") as file:
        file.writelines([os.urandom(2**20)] * large_mib)
    with real_store(folder / "data") as (cloud, url, passwords):
        walk, keys = Walk(browser, url), cloud.credentials()
        walk.sign_in("demo", passwords.demo)

        def new_bucket() -> str:
            walk.open("objects")
            walk.fill("Name", name := f"bucket-{next(numbers)}")
            walk.press("Create bucket")
            return name

        def ours(path: Path) -> float:
            new_bucket()
            walk.page.evaluate(
                "() => { window.over = new Promise((tell) => addEventListener('uploaded', tell)) }"
            )
            begin_s = time.monotonic()
            walk.drop(path)
            assert walk.page.evaluate("async () => (await over).detail.done")
            return time.monotonic() - begin_s

        def rclone(path: Path) -> float:
            flags = {
                "provider": "Other",
                "endpoint": keys["AWS_ENDPOINT_URL"],
                "access-key-id": keys["AWS_ACCESS_KEY_ID"],
                "secret-access-key": keys["AWS_SECRET_ACCESS_KEY"],
            }
            command = ["rclone", "-q", "copy", path, f":s3:{new_bucket()}"]
            command += (f"--s3-{name}={value}" for name, value in flags.items())
            begin_s = time.monotonic()
            subprocess.run(
                command, check=True, env={"PATH": os.environ["PATH"], "HOME": str(folder)}
            )
            return time.monotonic() - begin_s

        found = compare(1, lambda: ours(small), lambda: rclone(small))
        yield ratio_row(f"folder of {THINGS:,} files of 4 KiB, s, to rclone", found, at_most=1.5)
        serving = [Process(cloud.pid(one)) for one in ("control", "worker-0")]
        yield from _list(
            walk,
            "objects/bucket-0",
            f"list of {THINGS:,} objects",
            lambda: sum(one.cpu_s() for one in serving),
        )
        found = compare(1, lambda: large_mib / ours(large), lambda: large_mib / rclone(large))
        yield ratio_row(f"file of {large_mib} MiB, MiB/s, to rclone", found, at_least=0.8)
        walk.page.close()


def _servers(browser: Any, folder: Path, number: int) -> Iterator[Row]:
    from tests.dashboard.walking import Walk, cloud_apart

    with cloud_apart(folder) as there:
        there.run(_have_servers, there.cloud, number)
        walk = Walk(browser, there.cloud.url)
        walk.sign_in("demo", there.cloud.password)
        # The cloud has all threads of this process but the present one.
        yield from _list(
            walk,
            "servers",
            f"list of {number:,} servers",
            lambda: time.process_time() - time.thread_time(),
        )
        walk.page.close()


async def _have_servers(cloud: Any, number: int) -> None:
    admin, compute, network = cloud.identity.admin, cloud.api("compute"), cloud.api("network")
    for one in (await admin.get("/v3/registered_limits"))["registered_limits"]:
        endless = {"registered_limit": {"default_limit": -1}}
        await admin.do("PATCH", f"/v3/registered_limits/{one['id']}", endless, 200)
    wide = (await network.make("/v2.0/networks", "network", name="wide"))["id"]
    await network.make("/v2.0/subnets", "subnet", network_id=wide, cidr="10.8.0.0/16", ip_version=4)
    asked = {
        "name": "web",
        "flavorRef": "1",
        "imageRef": await cloud.new_image(),
        "networks": [{"uuid": wide}],
    }
    for _ in range(number // 50):
        await compute.do(
            "POST", "/v2.1/servers", {"server": {**asked, "min_count": 50, "max_count": 50}}, 202
        )
        with trio.fail_after(600):
            while (await compute.get("/v2.1/servers?status=BUILD&limit=1"))["servers"]:
                await trio.sleep(0.3)
    with trio.move_on_after(120):  # until metering has counted them, which is no cost of a page
        before_s = 0.0
        while time.process_time() - before_s > IDLE_SHARE:
            before_s = time.process_time()
            await trio.sleep(1)
    assert not (await compute.get("/v2.1/servers?status=ERROR&limit=1"))["servers"]
