"""Gives the store a quorum again after a majority of some partition is lost for good.

The store cannot decide on rings then, so the operator does: a command computes them, and installs
them on each surviving node. A repeated command finds them on any node, and passes them on.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import trio

from atoll.crypto.node_tls import NodesSettings, with_node_certificate
from atoll.errors import OperatorError
from atoll.features import require
from atoll.together import together
from atoll.world import DiskError
from storage.device.folder import DeviceFolder
from storage.model.features import RECOVERY
from storage.node.addresses import is_moving
from storage.node.peers import REPORT, RINGS
from storage.node.report import Report, announcements, devices_up, facts_of, roster_of
from storage.node.running import Running
from storage.placement.rings import ACCOUNTS, Rings, open_rings, read_rings, write_rings
from storage.placement.rings_file import RingsFile
from storage.replicator.losses import record_loss
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError, PeerRefusedError, RpcError
from storage.rpc.peer import Peer
from storage.rpc.server import Handler
from storage.rpc.session import Session
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import native_tls

RECOVER = "recover"
"""The method that installs the rings in the call's data, although their lineage differs."""
CALL_DEADLINE_S = 10.0
ADOPTION_DEADLINE_S = 120.0
POLL_S = 0.5


@dataclass(frozen=True, slots=True)
class Census:
    """Which nodes answer.

    Attributes:
        rings: the newest that any of them has.
        reports: those of the members that answer, by address.
        is_interrupted: whether only some of them have the rings of an earlier recovery.
    """

    rings: Rings
    reports: Mapping[str, Report]
    is_interrupted: bool

    @property
    def silent(self) -> set[str]:
        """The members that do not answer."""
        return self.rings.members - self.reports.keys()


async def take_census(running: Running) -> Census:
    """Ask all nodes for their status and rings.

    Raises:
        OperatorError: a node refuses, or this one was declared lost or has not finished moving.
    """
    own = read_rings(running.world.disk, running.node.folder.rings)
    rings: dict[str, Rings] = {}
    reports: dict[str, Report] = {}

    async def query(address: str) -> None:
        if reply := await _call(running, address, RINGS):
            rings[address] = open_rings(RingsFile.load(bytes(reply.data)), address)
            if (report := await _call(running, address, REPORT)) is None:
                raise OperatorError(f"node {address} is starting or stopping; try again")
            reports[address] = report.value

    async with together() as nursery:
        for address in sorted(own.members):
            nursery.start_soon(query, address)
    newest = max([own, *rings.values()], key=lambda one: one.file.epoch)
    if is_moving(identity := running.node.identity, newest):
        raise OperatorError(
            f"no majority has accepted this node's new address {identity.address}; if none will "
            "return, stop the node, add its former IP address to an interface, run "
            f"atoll node address {identity.former_address}, start it, and repeat the command"
        )
    _check_membership(running, own, newest)
    if identity.address not in reports or newest.members - own.members:
        raise OperatorError("this node is still starting; try again")
    members = sorted(reports.keys() & newest.members)
    lineages = {rings[address].by_name[ACCOUNTS].lineage for address in members}
    return Census(newest, {address: reports[address] for address in members}, len(lineages) > 1)


def plan_recovery(census: Census, cluster_id: str) -> RingsFile | None:
    """Return rings without the silent nodes; None if the others are a majority everywhere.

    Raises:
        OperatorError: a survivor is too old or has a device that is down, or too little is left.
    """
    from storage.fleet.devices import voting_devices  # these load numpy
    from storage.node.survivor_rings import devices_on, has_majorities, survivor_rings

    rings, reports = census.rings, census.reports
    if not census.silent or has_majorities(rings, voting_devices(reports.values())):
        return None
    require([RECOVERY], announcements(reports))
    if down := devices_on(rings, reports) - devices_up(reports.values()) - rings.out:
        raise OperatorError(
            f"device {min(down)} of a surviving node is down, and may have the only copies; mount "
            f"or salvage it, or else run there: atoll device replace {min(down)} --timeout 10"
        )
    return survivor_rings(rings, reports, cluster_id)


async def install(running: Running, census: Census, file: RingsFile) -> None:
    """Install rings on all nodes that answered, and wait until their processes use them.

    On cancel: some nodes have them, and refuse the others until this is repeated.

    Raises:
        OperatorError: a node does not take them.
    """
    name = roster_of(census.reports).name
    for address in census.reports:
        if await _call(running, address, RECOVER, file.dump()) is None:
            raise OperatorError(f"node {name(address)} no longer answers; repeat the command")
    for address in census.reports:
        with trio.move_on_after(ADOPTION_DEADLINE_S):
            while not await _has_adopted(running, address, file.epoch):
                await trio.sleep(POLL_S)
            continue
        raise OperatorError(
            f"node {name(address)} still uses the old rings; restart it, and repeat the command"
        )


async def _has_adopted(running: Running, address: str, epoch: int) -> bool:
    report = await _call(running, address, REPORT)
    is_adopted_here = running.node.follower.rings.file.epoch >= epoch
    return is_adopted_here and report is not None and facts_of(report.value).epoch >= epoch


async def _call(running: Running, address: str, method: str, data: bytes = b"") -> Reply | None:
    """Call a node, whatever the lineage of its rings; return None if it does not answer."""
    world, usual = running.world, running.node.peers.identity
    identity = replace(usual, hello=lambda: usual.hello()._replace(rings={}))
    settings = with_node_certificate(running.config, running.data, world)[NodesSettings]
    peer = Peer(world, identity, address, RpcSettings(), tls=native_tls(settings, world.clock))
    async with together() as nursery:
        nursery.start_soon(peer.run)
        try:
            reply = await peer.call(method, (), CALL_DEADLINE_S, data)
        except (PeerRefusedError, CallRefusedError) as error:
            raise OperatorError(f"the node at {address} runs, but refuses: {error}") from error
        except RpcError:
            reply = None
        nursery.cancel_scope.cancel()
    return reply


def _check_membership(running: Running, own: Rings, newer: Rings) -> None:
    """A new node may have taken this one's address, but never the numbers of its devices."""
    identity = running.node.identity
    devices = {number for number, device in own.intended.items() if identity.owns(device)}
    if identity.address not in newer.members or (devices and devices.isdisjoint(newer.devices)):
        raise OperatorError(
            f"the cluster went on without the node at {identity.address}; stop that node, erase "
            "its data folder, and let it join again"
        )


def recovery_handlers(running: Running) -> dict[str, Handler]:
    """Return the handler for the command's calls."""
    return {RECOVER: Handler(partial(_handle, running))}


async def _handle(
    running: Running, _session: Session, _arguments: tuple[Any, ...], data: bytes | memoryview
) -> Reply:
    node = running.node
    try:
        for number in sorted(node.local.by_number.keys() - node.follower.rings.out):
            await record_loss(node.store, node.replicas[number])
        await running.world.threads.run(_install_here, running, RingsFile.load(bytes(data)))
    except (OperatorError, DiskError) as error:
        raise CallRefusedError(str(error)) from error
    return Reply(None)


def _install_here(running: Running, file: RingsFile) -> None:
    disk, node = running.world.disk, running.node
    with disk.locked(node.folder.rings):  # the keeper may be storing rings of the old lineage
        own, rings = read_rings(disk, node.folder.rings), open_rings(file, "the recovered rings")
        if own.by_name[ACCOUNTS].lineage == rings.by_name[ACCOUNTS].lineage:
            return
        if file.cluster_id != node.cluster.cluster_id or file.epoch <= own.file.epoch:
            raise OperatorError("it has the rings of another recovery")
        _check_membership(running, own, rings)
        for number in list(node.local.by_number):  # no majority is left to confirm a replaced disk
            DeviceFolder(disk, node.folder.device(number)).set_filled(node.past.disks.ids(number))
        write_rings(disk, node.folder.rings, file)
