"""How long the services and their guests are away when the active node of three dies or hands over.

Three machines in a sandbox, which needs root, each with a device, standby services and a compute
host. The active one runs a guest under emulation (TCG), and loses power. The pause of a move is the
longest request of two clients that create and delete users and groups through all nodes.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

from benchmarks.load import NotInstalledError
from benchmarks.report import Row, value_row
from benchmarks.sandbox import sandboxed_rows
from compute.defaults.names import first_image
from tests.cluster.machines import active_of, three_machines
from tests.cluster.recording_client import RecordingClient
from tests.cluster.trial import Trial


def run(quick: bool) -> list[Row]:
    """Measure in a sandbox; a quick run is the same."""
    if not first_image().exists():
        raise NotInstalledError("it needs build/tiny.qcow2")
    return sandboxed_rows(__name__)


def _measure(folder: Path) -> Iterator[Row]:
    with three_machines(folder, "--workers=0") as machines:
        kinds = {kind: (f"/v3/{kind}s", {}, 5) for kind in ("user", "group")}
        client = RecordingClient(machines, kinds)
        with client.running(dict.fromkeys(kinds, 0.05)):
            for _ in machines:
                active_of(machines).atoll("control", "move")
        failed = sum(count for (_, status), count in client.statuses.items() if status // 100 != 2)
        yield value_row("longest request during a handover, s", client.longest_s)
        yield value_row("failed requests during the handovers", failed)
        token_s, guest_s = Trial(machines).strike(active_of(machines), "kill")
        yield value_row("time from the power loss until a sign-in succeeds, s", token_s)
        yield value_row("time from the power loss until the node's guest runs again, s", guest_s)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        print(json.dumps(list(_measure(Path(folder)))))
