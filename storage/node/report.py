"""What a node reports about itself, and the part of it that matters while rings change."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

import trio

from atoll.data_folder import DataFolder
from atoll.feature_record import FeatureRecord
from atoll.features import Announcement
from atoll.log import get_logger
from atoll.releases import recognize
from atoll.supervisor.answer import ask
from atoll.world import World
from storage.device.space import DeviceSpace
from storage.node.change import NodeFacts
from storage.node.peers import REPORT, Peers
from storage.node.roster import Roster
from storage.placement.node_file import NodeIdentity
from storage.placement.rings import Rings
from storage.rpc.errors import RpcError

REPORT_DEADLINE_S = 5.0
ASKING_ROLES = ("worker", "keeper", "nbd")
"""Roles that send requests to voters; other roles use the store as clients do."""
HELD_TABLES = ("objects", "fragments", "outbox", "events")
"""Tables of a device that are empty once nobody needs the device any more.

Its fragment debts do not count: the other voters have them too, and sweeps find what they miss.
"""

log = get_logger()

Report = Mapping[str, Any]
Ask = Callable[[str], Awaitable[Report]]
"""Asks a node's own supervisor: "status", or "plan" when the node's devices have changed."""


def ask_supervisor(world: World, data: DataFolder) -> Ask:
    """Return the function with which a real node asks its supervisor."""

    async def answer(question: str) -> Report:
        with trio.fail_after(REPORT_DEADLINE_S):
            return await ask(world.network, data.socket, question)

    return answer


async def ask_nodes(
    identity: NodeIdentity, rings: Rings, peers: Peers, ask: Ask
) -> dict[str, Report | None]:
    """Return the reports of all nodes in the rings, by address; None for a node that is silent.

    Args:
        rings: the current ones.
        peers: the other nodes.
        ask: asks this node's supervisor.

    Raises:
        ConnectionError, trio.TooSlowError: this node's supervisor does not answer.
    """
    own = identity.address
    addresses = rings.members
    if not own:  # the only node, which has all devices
        return dict.fromkeys(addresses, await ask("status"))
    reports: dict[str, Report | None] = dict.fromkeys((*addresses, own))
    reports[own] = await ask("status")  # outside the nursery, so that errors are not grouped

    async def ask_one(address: str) -> None:
        try:
            known = peers.known[address]
            reports[address] = (await known.peer.call(REPORT, (), REPORT_DEADLINE_S)).value
        except (KeyError, RpcError) as error:
            log.info("cannot get a node's status", node=address, reason=str(error))

    async with trio.open_nursery() as nursery:
        for address in sorted(addresses - {own}):
            nursery.start_soon(ask_one, address)
    return reports


def keeper_status(report: Report | None) -> Mapping[str, Any]:
    """Return what a node's keeper reports."""
    roles = [] if report is None else report["roles"]
    return next((one["status"] for one in roles if one["role"] == "keeper"), {})


def roster_of(reports: Mapping[str, Report | None]) -> Roster:
    """Return the most complete roster that a keeper reports."""
    keepers = (keeper_status(reports[address]) for address in sorted(reports))
    rosters = (Roster.of_facts(one["roster"]) for one in keepers if "roster" in one)
    return max(rosters, key=lambda one: len(one.names), default=Roster())


def record_of(report: Report | None) -> FeatureRecord | None:
    """Return a node's copy of the feature record, if its keeper reports one."""
    fields = keeper_status(report).get("feature_record")
    return None if fields is None else FeatureRecord.parse(fields)


def announcements(reports: Mapping[str, Report | None]) -> dict[str, Announcement | None]:
    """Return each node's release and features, by name; None if it is silent or starting."""
    roster = roster_of(reports)
    return {
        roster.name(address): None if facts is None else facts.announcement
        for address, facts in facts_of_all(reports).items()
    }


def has_shards(reports: Iterable[Report | None]) -> bool:
    """Return whether any node reports that it stores shards."""
    roles = (role for report in reports if report is not None for role in report["roles"])
    return any(role["status"].get("has_shards") for role in roles if role["role"] == "keeper")


def devices_up(reports: Iterable[Report | None]) -> set[int]:
    """Return the devices whose disk processes run without trouble."""
    roles = (one for report in reports if report is not None for one in report["roles"])
    disks = (one for one in roles if one["role"] == "disk" and one["phase"] == "running")
    sound = (one["status"] for one in disks if not one.get("reason"))
    return {int(one["device"]) for one in sound if "device" in one and "trouble" not in one}


def facts_of_all(reports: Mapping[str, Report | None]) -> dict[str, NodeFacts | None]:
    """Return what matters of all nodes' reports while rings change."""
    return {
        address: None if report is None else facts_of(report) for address, report in reports.items()
    }


def facts_of(report: Report) -> NodeFacts:
    """Return what matters of a node's report while rings change.

    A process that has not reported its epoch may still use any.
    """
    roles = [one for one in report["roles"] if one["phase"] in ("starting", "running")]
    keepers = [one["status"] for one in roles if one["role"] == "keeper"]
    disks = [one["status"] for one in roles if one["role"] == "disk"]
    asking = [one["status"] for one in roles if one["role"] in ASKING_ROLES]
    segments = _first(asking, "open_segments", {})
    complete = _first(keepers, "complete", {})
    with_notes = _first(keepers, "devices_with_notes", ())
    announced = Announcement(recognize(report.get("version", "")), _first(keepers, "features", ()))
    return NodeFacts(
        epoch=min(
            (int(one.get("rings", -1)) for one in asking if not one.get("is_asleep")),
            default=-1,
        ),
        complete={int(number): int(epoch) for number, epoch in complete.items()},
        held={
            int(one["device"]): sum(int(one.get(table, 0)) for table in HELD_TABLES)
            + int(segments.get(str(one["device"]), 0))
            + (int(one["device"]) in with_notes)
            for one in disks
            if "device" in one
        },
        swept=int(_first(keepers, "swept", 0)),
        announcement=announced if any("rings" in one for one in keepers) else None,
        full=frozenset(
            int(status["device"])
            for status in disks
            if status.get("is_full") or space_in(status).is_nearly_full
        ),
    )


def spaces_of(reports: Iterable[Report | None]) -> dict[int, DeviceSpace]:
    """Return the space of each running device that reports it."""
    roles = (one for report in reports if report is not None for one in report["roles"])
    disks = (one["status"] for one in roles if one["role"] == "disk" and one["phase"] == "running")
    statuses = {int(one["device"]): one for one in disks if one.get("total_bytes")}
    trash_bytes: Counter[str] = Counter()  # a device also gains what others free in its file system
    for status in statuses.values():
        trash_bytes[space_in(status).file_system] += status.get("trash_bytes", 0)
    return {
        number: space_in({**status, "trash_bytes": trash_bytes[space_in(status).file_system]})
        for number, status in statuses.items()
    }


def space_in(status: Report) -> DeviceSpace:
    """Return the space in the status of a disk process, which may be of an older version.

    The trash counts as free, because it gives way to new data.
    """
    return DeviceSpace(
        status.get("file_system") or f"device {status.get('device')}",
        status.get("total_bytes", 0),
        status.get("free_bytes", 0) + status.get("trash_bytes", 0),
        status.get("floor_bytes", 0),
    )


def _first(statuses: Iterable[Mapping[str, Any]], name: str, default: Any) -> Any:
    return next((one[name] for one in statuses if name in one), default)
