"""The write latency of a volume with three replicas when one of them fails."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading

from benchmarks import nbd_client
from benchmarks.cloud import ATOLL
from benchmarks.report import Row, value_row
from benchmarks.volume import SIZE_BYTES, Rig, running

SECONDS = 5


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`."""
    with running(3) as rig:
        rows = []
        uri = rig.attach("faults", SIZE_BYTES)
        for fate, sign in (("killed", signal.SIGKILL), ("stopped", signal.SIGSTOP)):
            name = f"ms of the slowest write with FUA, one replica {fate}"
            rows.append(value_row(name, _slowest_s(rig, uri, sign) * 1000, at_most=500))
        return rows


def _slowest_s(rig: Rig, uri: str, sign: signal.Signals) -> float:
    """Send a signal to all roles of the last node while the first one writes."""
    nbd_client.write(uri, 1, SIZE_BYTES, 1)
    command = [ATOLL, "status", "--json", "--data", rig.cloud.data / "node-3"]
    roles = json.loads(subprocess.run(command, check=False, capture_output=True).stdout)["roles"]

    def send(one: signal.Signals) -> None:
        for pid in filter(None, (role["pid"] for role in roles)):
            os.kill(pid, one)

    timer = threading.Timer(0.5, send, [sign])
    timer.start()
    try:
        return nbd_client.write(uri, 32, SIZE_BYTES, SECONDS)[1]
    finally:
        timer.join()
        if sign == signal.SIGSTOP:
            send(signal.SIGCONT)
