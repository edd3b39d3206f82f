"""The real nodes under test, each with its own supervisor, and a second site to replicate to."""

import json
import os
import signal
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing, suppress
from ipaddress import IPv4Address
from pathlib import Path
from urllib.parse import quote

import trio

from atoll.config import load_config
from atoll.data_folder import DataFolder
from atoll.supervisor.node_list import read_nodes
from atoll.world import real_world
from storage.model.errors import StoreError
from storage.node.node import open_node
from storage.node.running import read_config
from storage.placement.rings import Rings, read_rings
from storage.placement.rings_file import read_epoch
from storage.processes.local_cluster import prepare
from storage.proxy.store import Store
from tests.cloud.running_cloud import ATOLL, RunningCloud
from tests.model_checker.client import DEADLINE_S, RETRY_S, Client
from tests.model_checker.webhook import serve_webhook

POLICIES = ("hot=3", "cold=ec:2+1,class=GLACIER", "coded=ec:2+1", "spare=3")
REPLICA_BUCKET = "replica"
REPLICA_ARN = f"arn:aws:s3:::{REPLICA_BUCKET}"
WEBHOOK_ARN = "arn:minio:sqs::checker:webhook"
COMMON_SETTINGS = {
    "server.workers": 1,
    "metrics.publish_interval_s": 60,
    "multipart.part_size_bytes_min": 1,
    "supervisor.ready_deadline_s": 300,
    "supervisor.silence_s_max": 900,
    "supervisor.hang_s_max": 0,
}
SETTINGS = {
    "storage.keeper_nice": 0,
    # A ring change waits for multiples of these before it drops unreferenced fragments.
    "storage.write_deadline_s": 3,
    "storage.request_deadline_s": 15,
    "storage.keeper_interval_s": 2,
    "storage.replication_interval_s": 10,
    "storage.audit_interval_s": 120,
    "storage.shard_rows_max": 16,
    "storage.shard_interval_s": 3,
    "s3.lifecycle_interval_s": 8,
    "s3.lifecycle_day_s": 1,
    "s3.inventory_interval_s": 5,
    "s3.access_log_interval_s": 10,
}
SMALL_PACKS = ("--set", "device.pack_size_bytes_max=300000")
_PREPARE = """
import json, pathlib, sys
from atoll.config import load_config
from atoll.world import real_world
from storage.processes.local_cluster import prepare
path, root = map(pathlib.Path, sys.argv[1:3])
prepare(load_config(path, flags={"layout": json.loads(sys.argv[3])}), root, real_world())
"""


class Node(RunningCloud):
    """A node that keeps its address across restarts."""

    def __init__(self, data: Path, listen: str, site: RunningCloud) -> None:
        super().__init__(data)
        self.host = listen.rpartition(":")[0]
        self.is_up = False
        self.is_forked = site.is_forked
        self.credentials = site.credentials
        self.flags = ("--listen", listen, "--config", str(site.folder.config_file))

    def crash(self) -> None:
        """Kill all its processes at once."""
        for pid in (self.supervisor_pid, *self.role_pids()):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.is_up = False
        self.end()


class Cluster(ExitStack):
    """Leaving the context ends all processes and clients.

    Attributes:
        moves: the new policy of each bucket that was ordered to move.
        notified: the ids of the versions whose creation reached the webhook.
        revoked_s: the monotonic time at which the last rotation of the cluster's keys ended.
    """

    base_settings = COMMON_SETTINGS | SETTINGS
    current_flags = SMALL_PACKS  # which earlier releases do not know

    def __init__(self, folder: Path, *, is_forked: bool = True) -> None:
        super().__init__()
        self._world = real_world()
        self.site = RunningCloud(folder / "cluster")
        self.remote = RunningCloud(folder / "remote")
        self.site.is_forked = self.remote.is_forked = is_forked
        self.nodes: list[Node] = []
        self.moves: dict[str, str] = {}
        self.notified: set[str] = set()
        self.revoked_s = 0.0

    def start(
        self, node_count: int, settings: dict | None = None, program=ATOLL, prefix=()
    ) -> None:
        """Create and start the nodes; `program` may be that of an earlier release."""
        root = self.site.folder.root
        self.configure(settings)
        # On an address of its own, no other test can take the ports of a node that is down.
        host = IPv4Address("127.64.0.0") + os.getpid()
        layout = {
            "server.listen": f"{host}:0",
            "server.nodes": node_count,
            "device.count": 1 if node_count > 1 else 3,
            "placement.policies": POLICIES,
        }
        path = self.site.folder.config_file
        if program is ATOLL:
            prepare(load_config(path, flags={"layout": layout}), root, self._world)
        else:
            python = Path(program[0]).with_name("python")
            subprocess.run([python, "-Ic", _PREPARE, path, root, json.dumps(layout)], check=True)
        for index, addresses in enumerate(read_nodes(self.site.folder.nodes)):
            self.nodes.append(Node(self.site.folder.node(index).root, addresses.listen, self.site))
            self.nodes[-1].program, self.nodes[-1].prefix = program, prefix
            self.callback(self.nodes[-1].end)
        self.start_nodes()

    def configure(self, settings: dict | None = None) -> None:
        """Write the nodes' settings, and start the servers that they refer to."""
        self.site.folder.root.mkdir(mode=0o700, exist_ok=True)
        webhook = self.enter_context(serve_webhook(self.notified))
        settings = (settings or {}) | {f's3.notification_targets."{WEBHOOK_ARN}"': webhook}
        _write_settings(self.site.folder, self.base_settings | settings | self._start_remote())

    def _start_remote(self) -> dict[str, object]:
        """Start the second site, and return the settings that refer to it."""
        realms = self.site.folder.root.with_name("realms.conf")
        realms.write_text("[realm]\nkey = shared\n")
        settings = {"swift.sync_realms_file": str(realms)}
        self.remote.folder.root.mkdir(mode=0o700)
        _write_settings(self.remote.folder, COMMON_SETTINGS | settings)
        self.callback(self.remote.end)
        self.remote.start()
        address, keys = f"{self.remote.host}:{self.remote.port}", self.remote.credentials()
        realms.write_text(f"{realms.read_text()}cluster_remote = http://{address}/v1/\n")
        user = f"{keys['AWS_ACCESS_KEY_ID']}:{quote(keys['AWS_SECRET_ACCESS_KEY'], safe='')}"
        url = f"http://{user}@{address}/{REPLICA_BUCKET}"
        return settings | {f's3.replication_targets."{REPLICA_ARN}"': url}

    def start_nodes(self) -> None:
        """Start all nodes that are down."""
        stopped = [node for node in self.nodes if not node.is_up]
        for node in stopped:
            node.launch(*node.flags, *(self.current_flags if node.program is ATOLL else ()))
        for node in stopped:
            assert node.comes_up(), node.errors[-4000:]
            node.is_up = True

    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.is_up]

    def client(self) -> Client:
        client = Client(self.running, self.site.credentials(), lambda: self.revoked_s)
        return self.enter_context(closing(client))

    def remote_client(self) -> Client:
        return self.enter_context(closing(Client(lambda: [self.remote], self.remote.credentials())))

    def epoch(self) -> int:
        """Return a number that grows with each step of a ring change or a policy move."""
        return read_epoch(self._world.disk, self.running()[0].storage.rings)

    def rings(self) -> Rings:
        return read_rings(self._world.disk, self.running()[0].storage.rings)

    def with_store(self, work: Callable[[Store], Awaitable]):
        """Call the engine as a command would, without the cost of starting one."""
        root = self.running()[0].folder.root

        async def main():
            async with open_node(self._world, root, read_config(root)) as node:
                await node.peers.meet_all()
                while True:
                    with suppress(StoreError):
                        return await work(node.store)
                    await trio.sleep(RETRY_S)

        async def limited():
            with trio.fail_after(DEADLINE_S):
                return await main()

        return trio.run(limited)

    def events(self) -> Iterator[dict]:
        """Yield what all processes of both sites have logged."""
        for node in (*self.nodes, self.remote):
            yield from node.events()


def _write_settings(folder: DataFolder, settings: dict[str, object]) -> None:
    lines = [f"{name} = {json.dumps(value)}\n" for name, value in settings.items()]
    folder.config_file.write_text("".join(lines))
