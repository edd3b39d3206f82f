"""A real cluster of several nodes on one machine, whose nodes are killed, stopped and emptied."""

import json
import os
import shutil
import signal
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import boto3
import botocore.config

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cluster.faulty_disk import FaultyDisk

NODES = 4
DEVICES = 8
WRITE_DEADLINE_S = 3
COLD = "cold"
"""The erasure coded policy."""

FLAGS = (
    *("--nodes", str(NODES), "--workers", "1"),
    *("--policy", "3", "--policy", f"{COLD}=ec:4+2,class=GLACIER"),
    *("--set", f"storage.write_deadline_s={WRITE_DEADLINE_S}"),
    *("--set", "storage.replication_interval_s=0.5"),
    *("--set", "server.stop_deadline_s=3"),
    *("--set", "supervisor.ready_deadline_s=300"),
    *("--set", "supervisor.silence_s_max=120"),
)
"""A device gets its vote back once what it missed can no longer be under way."""


class RunningNode(RunningCloud):
    """One node of a running cluster, as if it were a cloud of its own.

    Attributes:
        index: of the node, from 0.
    """

    def __init__(self, cluster: "RunningCluster", index: int) -> None:
        super().__init__(cluster.folder.node(index).root)
        self.index = index
        self._cluster = cluster

    def refresh(self) -> None:
        """Learn where it listens since the cluster was started."""
        nodes = json.loads(self._cluster.folder.nodes.read_text())["nodes"]
        self.port = int(nodes[self.index]["listen"].rpartition(":")[2])
        self.starts = self._cluster.starts

    def credentials(self) -> dict[str, str]:
        """Return the variables of the cluster's credentials.env."""
        return self._cluster.credentials()

    @property
    def supervisor_pid(self) -> int:
        """The process id of the node's supervisor."""
        return self._cluster.pid(f"node-{self.index + 1}")

    def pids(self) -> list[int]:
        """Return all processes of the node."""
        return [self.supervisor_pid, *self.role_pids()]

    def signal_all(self, sign: signal.Signals, pids: list[int] | None = None) -> list[int]:
        """Send a signal to all processes of the node at once; return which they were."""
        pids = self.pids() if pids is None else pids
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, sign)
        return pids

    def kill_node(self) -> None:
        """End all of its processes without warning, as a power cut would."""
        self.signal_all(signal.SIGKILL)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Stop the node in the middle of what it does, and let it go on afterwards."""
        pids = self.signal_all(signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal_all(signal.SIGCONT, pids)

    def pull(self, pids: list[int] | None = None) -> None:
        """End the node and take its data folder away."""
        self.signal_all(signal.SIGKILL, pids)
        away = self.folder.root.with_name(f"away-{self.starts}-{time.monotonic_ns()}")
        self.folder.root.rename(away)
        shutil.rmtree(away)

    def votes(self) -> bool:
        """Tell whether all devices of the node have their vote."""
        descriptions = list(self.storage.devices.glob("*/device.json"))
        return len(descriptions) >= DEVICES // NODES and all(
            json.loads(path.read_text())["is_filled"] for path in descriptions
        )

    def s3(self, **settings: Any) -> Any:
        """Return a boto3 client that speaks to this node, and tries once."""
        keys = self.credentials()
        retries = {"total_max_attempts": 1}
        return boto3.client(
            "s3",
            endpoint_url=f"http://127.0.0.1:{self.port}",
            region_name=keys["AWS_REGION"],
            aws_access_key_id=keys["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=keys["AWS_SECRET_ACCESS_KEY"],
            config=botocore.config.Config(retries=retries, read_timeout=60, **settings),
        )


class RunningCluster(RunningCloud):
    """A cluster of real processes, all of its nodes on this machine.

    Attributes:
        nodes: its nodes.
        disk: of the last node's last device; nothing where the tests may not mount.
    """

    def __init__(self, data: Path) -> None:
        super().__init__(data)
        self.nodes = [RunningNode(self, index) for index in range(NODES)]
        last_device = self.nodes[-1].storage.device(DEVICES - 1)
        disk = FaultyDisk(data.with_name("disk"), last_device)
        self.disk = disk if disk.mount() else None

    def try_to_start(self, *flags: str) -> bool:
        """Run `atoll up` in the foreground; tell whether it serves."""
        if not super().try_to_start(*FLAGS, *flags):
            return False
        for node in self.nodes:
            node.refresh()
        return True

    def cut_power(self) -> None:
        """End all processes of all nodes at once, without warning."""
        pids = [pid for node in self.nodes for pid in node.pids()]
        for pid in (self.supervisor_pid, *pids):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.wait()

    def end(self) -> None:
        """Leave no process behind, whatever happened."""
        pids = [pid for node in self.nodes for pid in node.role_pids()]
        super().end()
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not any(node.role_pids() for node in self.nodes))
        if self.disk is not None:
            self.disk.unmount()

    def wait_until_whole(self, patience_s: float = 120) -> None:
        """Wait until every node runs and every device has its vote."""
        wait_for(lambda: all(map(_runs, self._roles())), patience_s)
        wait_for(lambda: all(node.votes() for node in self.nodes), patience_s)

    def _roles(self) -> Iterator[Mapping[str, Any]]:
        yield from self.status()["roles"]


def _runs(role: Mapping[str, Any]) -> bool:
    return bool(role["phase"] == "running")
