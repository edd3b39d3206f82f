"""However a change of the rings goes, no two coordinators ever find majorities that do not meet."""

import random
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import combinations, product

import pytest

from ring.builder import Builder
from storage.model.sums import RANGES
from storage.node.change import NodeFacts, next_step
from storage.node.planning import plan_change
from storage.placement.rings import Rings, open_rings
from storage.placement.rings_file import Stage
from storage.proxy.agreement.quorum import majority
from tests.storage.fleet.fleet_samples import CLUSTER_ID, POWER, add, address, begin, first_rings

DEVICES = 8
STEPS_MAX = 400


class Model:
    """Nodes that take up rings when they hear of them, and coordinators on each."""

    def __init__(self, rings: Rings, seed: int) -> None:
        self.random = random.Random(seed)
        self.voters: dict[int, list[tuple[int, ...]]] = {}
        self.go_by(rings)
        self.known = dict.fromkeys(range(DEVICES), rings)
        self.complete = dict.fromkeys(range(DEVICES), -1)

    def hear(self, device: int) -> None:
        """Have a node take up the newest rings, and fill its device under them."""
        self.known[device] = self.newest
        self.complete[device] = self.newest.file.epoch

    def step(self, silent: set[int]) -> None:
        """Let the change go on as far as those who answer allow."""
        facts = {
            address(device): None
            if device in silent
            else NodeFacts(
                epoch=self.known[device].file.epoch,
                complete={device: self.complete[device]},
                held={device: 0},
                swept=self.known[device].file.epoch,
            )
            for device in range(DEVICES)
        }
        after = next_step(self.newest, self.placement, facts, gone=silent).next
        if after is not None:
            self.go_by(open_rings(after, "test"))

    def go_by(self, rings: Rings) -> None:
        """Decide on rings."""
        self.newest, self.placement = rings, rings.placement()
        ranges = RANGES >> POWER
        self.voters[rings.file.epoch] = [
            numbers for voters in self.placement.voters_of_all() for numbers in voters[::ranges]
        ]

    def check(self) -> None:
        """See that any two majorities that could be found now have a voter in common."""
        floors = {device: one.file.floor for device, one in self.known.items()}
        epochs = sorted({one.file.epoch for one in self.known.values()})
        for first, second in combinations(epochs, 2):
            pairs = set(zip(self.voters[first], self.voters[second], strict=True))
            for ours, theirs in pairs:
                willing = {device for device in ours if floors[device] <= first}
                others = {device for device in theirs if floors[device] <= second}
                if len(willing) >= majority(len(ours)) and len(others) >= majority(len(theirs)):
                    needed = majority(len(ours)) + majority(len(theirs))
                    assert needed > len(willing | others), (first, second, ours, theirs)


EDITS: dict[str, Callable[[Builder], None]] = {
    "add": lambda builder: add(builder, 7),
    "drain": lambda builder: builder.remove_device(1),
    "weigh": lambda builder: builder.set_weight(2, 10),
}


@pytest.mark.sample(seed=[0])
@pytest.mark.slow
@pytest.mark.parametrize("name", EDITS)
@pytest.mark.parametrize("seed", range(2))
def test_majorities_always_meet(name: str, seed: int) -> None:
    model = Model(first_rings(7), seed)
    model.go_by(begin(model.newest, EDITS[name]))
    cut_off = {model.random.choice((0, 6))}  # its coordinator goes on by the rings that it has
    for turn in range(STEPS_MAX):
        if turn > STEPS_MAX // 2:
            cut_off = set()  # it may have to be filled, too
        heard = model.random.randrange(DEVICES)
        if heard not in cut_off:
            model.hear(heard)
        model.step(cut_off)
        model.check()
        if model.newest.file.stage is Stage.REST:
            break
    assert model.newest.file.stage is Stage.REST
    assert model.newest.other == {}


def test_two_new_devices_give_a_single_copy_two_more() -> None:
    model = Model(first_rings(1), 0)
    model.go_by(begin(model.newest, lambda builder: (add(builder, 1), add(builder, 2))))
    for _ in range(STEPS_MAX):
        model.hear(model.random.randrange(3))
        model.step(set(range(3, DEVICES)))
        model.check()
        if model.newest.file.stage is Stage.REST:
            break
    assert {ring.replicas for ring in model.newest.by_name.values()} == {3}


def standing(rings: Rings, held: dict[int, int], devices: int) -> dict[str, NodeFacts | None]:
    """Return the facts of nodes that all are as they should be."""
    epoch = rings.file.epoch
    complete = dict.fromkeys(range(devices), epoch)
    facts = NodeFacts(epoch=epoch, complete=complete, held=held)
    return {address(device): facts for device in range(devices)}


def test_a_change_waits_for_those_who_go_by_older_rings() -> None:
    rings = begin(first_rings(4), lambda builder: add(builder, 4))
    placement = rings.placement()
    nodes = standing(rings, {}, 5)
    assert next_step(rings, placement, nodes).next is not None
    nodes[address(2)] = NodeFacts(epoch=0, complete={}, held={})
    assert "from before this step" in next_step(rings, placement, nodes).waiting
    nodes |= {address(2): None, address(3): None}
    assert "lack a majority" in next_step(rings, placement, nodes).waiting
    nodes = standing(rings, {}, 5) | {address(4): None}
    assert next_step(rings, placement, nodes).waiting == "device 4 is silent"


@pytest.mark.slow
def test_a_device_leaves_when_it_has_handed_on_what_it_held() -> None:
    rings = begin(first_rings(4), EDITS["drain"])
    held = {1: 7}
    while rings.file.stage is not Stage.EMPTYING:
        step = next_step(rings, rings.placement(), standing(rings, held, 4))
        assert step.next is not None
        rings = open_rings(step.next, "test")
    placement = rings.placement()
    assert "(7 left)" in next_step(rings, placement, standing(rings, held, 4)).waiting
    held.clear()  # its process may be back in a moment
    silent = standing(rings, held, 4)
    assert "1 is silent" in next_step(rings, placement, silent).waiting
    assert "1 is silent" in next_step(rings, placement, silent | {address(1): None}).waiting
    assert next_step(rings, placement, silent, gone=[1]).next is not None
    held[1] = 0
    after = next_step(rings, placement, standing(rings, held, 4)).next
    assert after is not None
    assert 1 not in open_rings(after, "test").devices


@pytest.mark.parametrize("is_queued", [False, True])
@pytest.mark.parametrize(("devices", "copies"), [(1, 3), (2, 2), (2, 3), (3, 3), (4, 4)])
def test_every_majority_finds_every_acknowledged_write(devices, copies, is_queued):
    """Three nodes join. Each write reaches a bare majority, and only newcomers copy it.

    A node that the leader cannot reach writes with old rings until a step has fenced them off.
    """

    def with_next_node(rings):
        edit, now_hours = partial(add, device=waiting.pop(0)), 100 * is_queued * rings.file.epoch
        plan = plan_change(rings, CLUSTER_ID, edit, now_hours, supersedes=True)
        return open_rings(plan.file, "test")

    rings = begin(first_rings(devices, copies), lambda builder: add(builder, devices))
    waiting = [devices + 1, devices + 2]
    while waiting and not is_queued:
        rings = with_next_node(rings)
    writes = set()  # the range of each, and the devices that hold it
    usable = {}  # by epoch, the voters with which a write can still be acknowledged
    while waiting or rings.file.stage is not Stage.REST:
        if rings.file.stage is Stage.REST:  # a queued change does not wait for REST's fence
            rings = with_next_node(rings)
        placement = rings.placement()
        nodes = standing(rings, {}, devices + 3)
        voters, arrivals = placement.voters_of_objects(0), placement.arrivals_of_objects(0)
        for at, holders in writes:
            readers = majorities(voters[at])
            assert all(holders & some for some in readers), (rings.file.stage, voters[at])
        idle = {name: replace(facts, complete={}) for name, facts in nodes.items()}
        if next_step(rings, placement, idle).next is None:  # this step waits for a comparison
            writes = {(at, holders.union(arrivals[at])) for at, holders in writes}
        usable[rings.file.epoch] = voters
        for at, table in product(range(0, RANGES, RANGES >> POWER), usable.values()):
            writes |= {(at, some) for some in majorities(table[at])}
        usable = {epoch: table for epoch, table in usable.items() if epoch >= rings.file.floor}
        rings = open_rings(next_step(rings, placement, nodes).next, "test")


def majorities(voters):
    return [frozenset(some) for some in combinations(voters, majority(len(voters)))]


def test_voters_are_stable_only_when_no_step_of_a_change_is_running():
    rings, name_hash = begin(first_rings(2, 2), lambda builder: add(builder, 2)), bytes(16)
    while rings is not None:
        placement = rings.placement()
        is_stable = placement.has_stable_voters(0, name_hash, placement.object(0, name_hash))
        assert is_stable == (rings.file.stage is Stage.REST)
        after = next_step(rings, placement, standing(rings, {}, 3)).next
        rings = after and open_rings(after, "test")
    assert is_stable
