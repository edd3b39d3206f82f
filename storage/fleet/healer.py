"""The keeper's duty of automatic repair: marks dead devices out, and takes returning ones back.

It only starts changes of the rings; `storage.fleet.mover` and the replicators carry them out. The
node that leads ring changes does it for the cluster. Its timers are in memory, so a restart or
another leader delays a repair, and never hastens it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import World
from ring import Device, RingInputError
from storage.fleet.healing import Guard, Hold, Uptimes, hold_for_devices, hold_for_nodes
from storage.fleet.mover import PASSING, install_rings, leads
from storage.fleet.slow_parts import DeviceLatency, LinkLatency, device_latencies, link_latencies
from storage.fleet.space import find_overfull
from storage.model.index import IndexFailedError
from storage.node.change import find_late
from storage.node.decisions import Decisions
from storage.node.node import Node
from storage.node.report import Ask, Report, ask_nodes, devices_up, facts_of_all, spaces_of
from storage.node.roster import Roster, read_roster
from storage.placement.out_marks import is_out, mark_out, take_back
from storage.placement.rings import Rings
from storage.placement.rings_file import Stage

INTERVAL_S_MIN, INTERVAL_S_MAX = 0.5, 5.0
LOOKS_PER_DELAY = 4
REPLAN_S_MAX = 60.0
"""How long a plan that was refused for lack of devices or space is not computed again."""
log = get_logger()


@dataclass(frozen=True, slots=True)
class RepairState:
    """What automatic repair is waiting for.

    Attributes:
        down: devices that are down, and not marked out yet.
        returned: devices that are out, and work again.
        remaining_s: the time until the next step is due.
        hold: the guard that holds the step back.
    """

    down: tuple[int, ...] = ()
    returned: tuple[int, ...] = ()
    remaining_s: float = 0.0
    hold: Hold | None = None

    def facts(self) -> dict[str, object]:
        """Return the state for `atoll status`."""
        guard, reason = self.hold or ("", "")
        return {
            "down": list(self.down),
            "returned": list(self.returned),
            "remaining_s": round(self.remaining_s),
            "guard": str(guard),
            "reason": reason,
        }


class Healer:
    """Automatic repair, as one node runs it.

    Args:
        world: clock, threads and disk.
        node: this one, with its connections to the others.
        ask: asks this node's supervisor.
        delay_s: how long a device must be down to be marked out, and up to be taken back.

    Attributes:
        state: the result of the last round; None unless this node leads.
        devices: their latencies in the reports of that round.
        links: likewise.
    """

    def __init__(self, world: World, node: Node, ask: Ask, delay_s: float) -> None:
        self._world = world
        self._node = node
        self._ask = ask
        self._delay_s = delay_s
        self._uptimes = Uptimes()
        self._roster = Roster()
        self._refused: tuple[object, float, Hold] | None = None
        self.devices: list[DeviceLatency] = []
        self.links: list[LinkLatency] = []
        self.state: RepairState | None = None

    async def run(self) -> None:
        """Watch the devices until cancelled."""
        interval_s = min(max(self._delay_s / LOOKS_PER_DELAY, INTERVAL_S_MIN), INTERVAL_S_MAX)
        self._uptimes.clear()  # nobody has watched while the duty was paused
        try:
            while True:
                try:
                    await self.run_once()
                except (*PASSING, OperatorError, IndexFailedError) as error:
                    log.info("automatic repair will try again", reason=str(error))
                await rest(interval_s)
        finally:
            self.state = None

    async def run_once(self) -> None:
        """Look at all devices, and start the change that is due. On cancel: started or not."""
        node = self._node
        if not leads(node):
            self._uptimes.clear()
            self.state = None
            return
        rings = node.follower.rings
        reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
        if node.follower.rings is not rings:
            return  # the placement no longer belongs to them
        self.devices = list(device_latencies(rings, reports))
        self.links = list(link_latencies(rings, reports))
        up, now_s = devices_up(reports.values()), self._world.clock.monotonic_s()
        self._uptimes.observe(rings.devices, up, now_s)
        intended = sorted(rings.intended.items())
        down = tuple(number for number, one in intended if one.weight and number not in up)
        returned = tuple(number for number, one in intended if is_out(one) and number in up)
        if not down and not returned:
            self._roster, self.state = Roster(), RepairState()
            return
        was_in_maintenance = bool(self._roster.maintenance)
        hold = hold_for_devices(rings, node.placement, down, up) if down else None
        if hold is not None:  # the roster may be unreadable for the same reason
            self.state = RepairState(down, returned, 0.0, hold)
        with node.epochs.request():
            self._roster = (await read_roster(node.store)).of(rings.members)
        if was_in_maintenance and not self._roster.maintenance:
            self._uptimes.clear()  # a node that is still booting gets the whole delay
            return
        left_s = {
            number: max(0.0, self._delay_s - self._uptimes.unchanged_s(number, now_s))
            for number in (*down, *returned)
        }
        ready = [number for number in returned if not left_s[number]]
        if hold is not None and hold.guard is Guard.NO_SPARE and ready:
            hold = None  # the plan tells whether the returned devices are enough
        hold = hold_for_nodes(self._roster, facts_of_all(reports)) or hold
        remaining_s = max(left_s[one] for one in down) if down else min(left_s.values())
        if hold is None and not remaining_s:
            hold = await self._change(rings, reports, down, ready)
        if hold is not None and (self.state is None or self.state.hold != hold):
            log.warning("automatic repair is held back", guard=hold.guard, reason=hold.reason)
        self.state = RepairState(down, returned, remaining_s, hold)

    async def _change(
        self,
        rings: Rings,
        reports: dict[str, Report | None],
        down: Collection[int],
        ready: Collection[int],
    ) -> Hold | None:
        """Start a change unless the running one must go on first; return what forbids it."""
        from storage.fleet.move_sizes import incoming_bytes  # only now, because it loads numpy
        from storage.node.planning import NS_PER_HOUR, edit_devices, plan_change

        node, clock = self._node, self._world.clock
        if rings.file.stage is not Stage.REST and not (
            down
            and rings.file.stage in (Stage.FILLING, Stage.EMPTYING)
            and not find_late(rings, node.placement, facts_of_all(reports))
        ):
            return None
        question = rings.file.epoch, down, ready
        if self._refused is not None:
            asked, until_s, hold = self._refused
            if asked == question and clock.monotonic_s() < until_s:
                return hold
        edits: dict[int, Callable[[Device], Device]] = dict.fromkeys(down, mark_out)
        edits |= dict.fromkeys(ready, take_back)
        dead = rings.devices.keys() - devices_up(reports.values())
        now_hours = clock.wall_ns() / NS_PER_HOUR
        try:
            plan = await self._world.threads.run(
                lambda: plan_change(
                    rings,
                    node.cluster.cluster_id,
                    edit_devices(edits),
                    now_hours,
                    dead=dead,
                    supersedes=True,
                    hasher=node.store.hasher,
                )
            )
        except RingInputError as error:
            return self._refuse(question, Hold(Guard.NO_SPARE, str(error)))
        if reason := find_overfull(await incoming_bytes(node, plan), spaces_of(reports.values())):
            return self._refuse(question, Hold(Guard.TOO_FULL, reason))
        with node.epochs.request():
            chosen = await Decisions(node.store).start_change(rings.file, plan.file)
        if chosen is not None:
            log.warning("automatic repair has begun", marked_out=down, taken_back=ready)
            install_rings(self._world, node, node.folder.rings, chosen)
        return None

    def _refuse(self, question: object, hold: Hold) -> Hold:
        until_s = self._world.clock.monotonic_s() + min(self._delay_s, REPLAN_S_MAX)
        self._refused = question, until_s, hold
        return hold
