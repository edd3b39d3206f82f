"""What happens to the cluster while clients use it."""

import math
import os
import random
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import chain, repeat

from storage.fleet.move_orders import Order, give_order
from tests.model_checker import imports
from tests.model_checker.buckets import FEATURES, SEGMENTS
from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.model import Unavailable

Fault = Callable[[Cluster], None]


def kill_node(index: int, cluster: Cluster) -> None:
    cluster.nodes[index].crash()


def kill_process(index: int, role: str, cluster: Cluster) -> None:
    node = cluster.nodes[index]
    for name in [entry["name"] for entry in node.status()["roles"] if entry["role"] == role][:1]:
        with suppress(ProcessLookupError):
            os.kill(node.pid(name), signal.SIGKILL)


def slow_down_node(index: int, cluster: Cluster) -> None:
    """Pause a node again and again for 8 s, each time too briefly for it to count as down."""
    pids = cluster.nodes[index].role_pids()
    for _ in range(20):
        for number, duration_s in ((signal.SIGSTOP, 0.3), (signal.SIGCONT, 0.1)):
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, number)
            time.sleep(duration_s)


def move_bucket(name: str, policy: str, cluster: Cluster) -> None:
    """Order a move to another storage policy, which continues in the background."""
    order = Order(cluster.client().account, name, cluster.rings().policies.find(policy).number)
    cluster.with_store(lambda store: give_order(store, order))
    cluster.moves[name] = policy


def change_rings(index: int, arguments: tuple[str, ...], cluster: Cluster) -> None:
    """Start or queue a change with `atoll device`, which continues in the background."""

    def goal() -> object:
        rings = cluster.rings()
        return rings.intended, rings.file.queue, rings.file.dequeued

    # The timeout only detaches the command, but must outlast its planning, even on a busy machine.
    before, timeouts_s = goal(), chain((3, 6, 12, 24), repeat(48))

    def start() -> None:
        if goal() == before:
            command = "device", *arguments, "--timeout", str(next(timeouts_s))
            done = cluster.nodes[index].atoll(*command, patience_s=DEADLINE_S)
            if goal() == before:
                raise Unavailable(done.stderr)

    retry(start)


def rotate_master_key(cluster: Cluster) -> None:
    """Rewrap everything and erase the old key, so that a missed object becomes unreadable."""
    for step in ("rotate", "retire"):
        done = cluster.running()[0].atoll("encryption", step, patience_s=DEADLINE_S)
        assert done.returncode == 0, done.stdout + done.stderr


def rotate_cluster_keys(cluster: Cluster, patience_s: float = DEADLINE_S) -> None:
    """Replace the cluster's secret, which needs all nodes. Swift's clients must log in again."""
    cluster.revoked_s = math.inf
    done = cluster.running()[0].atoll("cluster", "rotate-keys", "--yes", patience_s=patience_s)
    assert done.returncode == 0, done.stdout + done.stderr
    cluster.revoked_s = time.monotonic()


def no_fault(_cluster: Cluster) -> None:
    """Let the clients work."""


def schedule(chance: random.Random, nodes: int, moves: int, kills: int) -> list[Fault]:
    """Return a ring change, a node's outage, policy moves, kills, and an import's copying."""
    node = partial(chance.randrange, nodes)
    changes = [("add",), ("add",), ("drain", str(node()))]
    groups = [[partial(change_rings, node(), chance.choice(changes))]]
    for name in chance.sample([*FEATURES, SEGMENTS], moves):
        policy = chance.choice(("coded", "coded", "spare"))
        groups.append([partial(move_bucket, name, policy)])
    chance.shuffle(groups)
    outage = [partial(kill_node, node()), no_fault, Cluster.start_nodes]
    roles = chance.choices(("keeper", "keeper", "worker", "disk"), k=kills)
    for group in (
        outage,
        [imports.resume],
        *([partial(kill_process, node(), role)] for role in roles),
    ):
        groups.insert(chance.randint(1, len(groups)), group)
    return [no_fault, *(fault for group in groups for fault in group)]
