"""What happens during a soak. Each event ends with its fault undone, as an operator would."""

import json
import time
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from atoll.supervisor.lock import holder
from benchmarks.disks import loop_devices
from storage.placement.rings_file import Stage
from storage.placement.weights import FIRST_WEIGHT
from tests.cloud.volume_commands import ask
from tests.model_checker import faults
from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Node
from tests.model_checker.model import Unavailable, expect
from tests.model_checker.run import report
from tests.model_checker.test_sites import follow
from tests.soak import health
from tests.soak.sites import NODES, PATIENCE_S, command
from tests.soak.soak import OFFSITE, Soak
from tests.soak.volumes import Guest

STUCK_S = 3 * PATIENCE_S
"""A ring change or a step of a key rotation this long ends the run at once. One that is only slow
fails the run at its end, so that it hides no worse fault."""


def kill_node(soak: Soak) -> None:
    node = soak.victim()
    node.crash()
    _hold(soak, health.node_down(node.folder.root.name, *soak.cluster.devices_of(node)))
    soak.cluster.start_nodes()


def kill_processes(soak: Soak) -> None:
    for role in soak.random.sample(("worker", "disk", "keeper", "nbd"), 4):
        faults.kill_process(soak.cluster.nodes.index(soak.victim()), role, soak.cluster)
        report(f"killed its {role} process")
        time.sleep(1)


def slow_node(soak: Soak) -> None:
    faults.slow_down_node(soak.cluster.nodes.index(soak.victim()), soak.cluster)


def slow_disk(soak: Soak) -> None:
    node, device = _choose_device(soak)
    with loop_devices.throttle([soak.cluster.disks[device].folder], iops=20) as group:
        try:
            _move_processes(node.role_pids(), group)
            _hold(soak, health.device_slow(device))
        finally:
            _move_processes((group / "cgroup.procs").read_text().split(), group.parent)


def fill_disk(soak: Soak) -> None:
    node, device = _choose_device(soak)
    weight = soak.cluster.rings().intended[device].weight
    with soak.cluster.disks[device].full():
        _hold(soak, health.device_full(device))
    soak.expect_health(health.HEALTHY)
    if soak.cluster.rings().intended[device].weight != weight:
        _change_device(soak, node, "weight", device, "--force")  # disks may be nearly full here


def replace_disk(soak: Soak) -> None:
    cluster, (node, device) = soak.cluster, _choose_device(soak)
    with soak.tasks.paused("client volume"):
        for guest in soak.guests:
            guest.flush()  # unflushed writes may be lost with a disk
        soak.monitor.pulled = str(node.storage.device(device))
        cluster.pull(device)
    _hold(soak, health.device_down(device))
    cluster.mount(device, node.storage.device(device))
    _change_device(soak, node, "replace", device)
    soak.monitor.pulled = ""


def add_disk(soak: Soak) -> None:
    """Give a node its second disk, if one still lacks it, and store a disk's worth of data."""
    cluster = soak.cluster
    if nodes := [node for node in cluster.nodes if len(cluster.devices_of(node)) == 1]:
        _add_device(soak, soak.random.choice(nodes))
        soak.extend_ballast()


def drain_disk(soak: Soak) -> None:
    """Exchange a working disk. The new one comes first, because the others lack the space."""
    node, device = _choose_device(soak)
    _add_device(soak, node)
    _change_device(soak, node, "drain", device, "--force")  # the old one may be nearly full

    def check_stopped() -> None:
        if holder(node.folder.role_locks / f"disk-{device}.lock"):
            raise Unavailable(f"drained device {device} still has a process")

    retry(check_stopped)
    soak.cluster.pull(device)


def add_node(soak: Soak) -> None:
    """Join a sixth node, in the first round, and store a disk's worth of data."""
    if len(soak.cluster.nodes) == NODES:
        _wait_for_rings(soak)
        soak.cluster.join(command(soak.survivor, "cluster", "token").split()[-1])
        _wait_for_rings(soak)
        _, device = max(soak.cluster.rings().intended.items())
        expect("the new device's weight, which drops if it fills up", device.weight, FIRST_WEIGHT)
        soak.extend_ballast()


def rotate_master_key(soak: Soak) -> None:
    """Retiring erases the old key, so an object that the rotation missed becomes unreadable."""
    _wait_for_rings(soak)
    for step in ("rotate", "retire"):
        with soak.monitor.limited(f"encryption {step}", DEADLINE_S):
            command(soak.cluster.running()[0], "encryption", step, patience_s=STUCK_S)


def rotate_cluster_keys(soak: Soak) -> None:
    with soak.monitor.limited("cluster rotate-keys", DEADLINE_S):
        faults.rotate_cluster_keys(soak.cluster, STUCK_S)
    follow(soak.standby, soak.cluster)


def restore_backups(soak: Soak) -> None:
    """Back up one volume locally and the other off-site, and compare what is restored."""
    volume, (plain, encrypted) = partial(command, soak.victim(), "volume"), soak.guests
    older, name = json.loads(volume("backups", "--json")), f"backup-{len(soak.monitor.phases)}"
    with soak.tasks.paused("client volume plain"):
        ask(soak.survivor, lambda client: client.snapshot(plain.name, name))
        patterns = bytes(plain.patterns)
    volume("backup", f"{plain.name}@{name}", name)
    ask(soak.survivor, lambda client: client.delete(plain.name, name))
    for backup in older:
        volume("forget", backup["name"])
    volume("restore", name, "restored")
    _check_restored(soak.survivor, patterns)
    with soak.tasks.paused("client volume encrypted"):  # or the newest backup would be unknown
        volume("offsite", "run", encrypted.name, OFFSITE)
        volume("offsite", "restore", OFFSITE, encrypted.name, "restored")
        _check_restored(soak.survivor, encrypted.patterns)


def _check_restored(node: Node, patterns: bytes) -> None:
    with closing(Guest(node, "restored", patterns)) as guest:
        guest.check()
    ask(node, lambda client: client.detach("restored", "guest"))
    ask(node, lambda client: client.delete("restored"))


def _choose_device(soak: Soak) -> tuple[Node, int]:
    node = soak.victim()
    return node, soak.random.choice(soak.cluster.devices_of(node))


def _hold(soak: Soak, state: health.State) -> None:
    """Let the clients work under a fault, which health must then report."""
    time.sleep(soak.random.uniform(5, 15))
    soak.expect_health(state)


def _move_processes(pids: list, group: Path) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(str(pid))


def _add_device(soak: Soak, node: Node) -> None:
    _wait_for_rings(soak)
    preview = json.loads(command(node, "device", "add", "--preview", "--json"))
    soak.cluster.mount(preview["device"], Path(preview["folder"]))
    _change_device(soak, node, "add")


def _change_device(soak: Soak, node: Node, *arguments: object) -> None:
    _wait_for_rings(soak)
    with soak.monitor.limited(f"device {arguments[0]}", PATIENCE_S - 30):
        report(command(node, "device", *arguments, "--timeout", STUCK_S - 30, patience_s=STUCK_S))


def _wait_for_rings(soak: Soak) -> None:
    """The cluster changes its rings by itself when a device is nearly full."""

    def check() -> None:
        if (stage := soak.cluster.rings().file.stage) is not Stage.REST:
            raise Unavailable(f"the ring change is at {stage.name}")

    with soak.monitor.limited("a ring change", PATIENCE_S):
        retry(check, deadline_s=STUCK_S)


EVENTS = {
    event.__name__: event
    for event in (
        *(kill_node, kill_processes, slow_node, slow_disk, fill_disk, replace_disk, add_disk),
        *(add_node, drain_disk, rotate_master_key, rotate_cluster_keys, restore_backups),
    )
}
