"""The lease of the services, with a clock that jumps: one holder at a time, and no flapping."""

import json
import random
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import pairwise

import pytest
import trio

from atoll.control.failover.election import Election
from atoll.control.failover.lease import EXPIRY_S, SUCCESSOR_S, VALID_S, Lease, Watch
from tests.atoll.control.lease_store import Link

GOLDEN = (
    b'{"address": "10.0.0.1:6202", "holder": "a", "is_released": false, "is_shared": false, '
    b'"name": "one", "renewal": 7, "revisions": {"identity": "0003"}, "standbys": {"b": "two"}, '
    b'"successor": "", "tables_on": "a", "term": 3, "version": 1}'
)


class Cluster:
    """Nodes that each hold the lease whenever they can."""

    def __init__(self, nursery, names="abc"):
        self.store, self.active, self.terms = [], set(), []
        self.links = {name: Link(self.store) for name in names}
        for name in names:
            nursery.start_soon(self._run, name)

    async def _run(self, name):
        election = Election(self.links[name])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(election.run)
            while True:
                await election.update.wait()
                if tenure := await election.claim(Lease(holder=name, name=name)):
                    async with election.hold(tenure):
                        assert not self.active, "two nodes hold the lease"
                        self.active.add(name)
                        self.terms.append((tenure.claimed.term, name))
                        try:
                            await tenure.must_hand_over.wait()
                        finally:
                            self.active.remove(name)

    async def holder(self, other_than=""):
        while not self.active - {other_than}:
            await trio.sleep(0.05)
        return next(iter(self.active))

    def set_all(self, **changes):
        for link in self.links.values():
            vars(link).update(changes)


@asynccontextmanager
async def running_cluster():
    async with trio.open_nursery() as nursery:
        cluster = Cluster(nursery)
        await cluster.holder()
        await trio.sleep(10)
        yield cluster
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("state", ["down", "silent"])
async def test_another_node_takes_over_from_an_isolated_one(state, autojump_clock):
    async with running_cluster() as cluster:
        first, started_s = await cluster.holder(), trio.current_time()
        cluster.links[first].state = state
        second = await cluster.holder(other_than=first)
        assert VALID_S - 2 < trio.current_time() - started_s < EXPIRY_S + 3
        cluster.links[first].state = "up"
        await trio.sleep(60)
        assert cluster.terms == [(1, first), (2, second)]


@pytest.mark.parametrize("state", ["down", "silent", "deaf"])
@pytest.mark.parametrize("outage_s", [5, 11, 14, 17, 60])
async def test_the_holder_stays_after_an_outage_of_the_store(state, outage_s, autojump_clock):
    async with running_cluster() as cluster:
        first = await cluster.holder()
        cluster.set_all(state=state)
        await trio.sleep(outage_s)
        assert outage_s < VALID_S or not cluster.active
        cluster.set_all(state="up")
        await trio.sleep(30)
        assert {name for _, name in cluster.terms} == cluster.active == {first}


async def test_a_slow_store_causes_no_takeover(autojump_clock):
    async with running_cluster() as cluster:
        cluster.set_all(delay_s=2.5)
        await trio.sleep(200)
        assert len(cluster.terms) == len(cluster.active) == 1


async def test_the_holder_hands_over_to_the_named_successor_at_once(autojump_clock):
    async with running_cluster() as cluster:
        first, command = await cluster.holder(), Election(Link(cluster.store))
        successor = max(set("abc") - {first})
        await command.read()
        assert await command.write(command.lease, replace(command.lease, successor=successor))
        with trio.fail_after(4):
            assert await cluster.holder(other_than=first) == successor


async def test_a_holder_that_cannot_close_the_services_stops_renewing(autojump_clock):
    store = []
    holder, command = Election(Link(store)), Election(Link(store))
    await holder.read()
    async with holder.hold(await holder.claim(Lease(holder="a", name="")), handover_s=5):
        with trio.CancelScope(shield=True):  # as if a thread waited for a disk
            await command.read()
            await command.write(command.lease, replace(command.lease, successor="b"))
            for _ in range(30):
                await trio.sleep(1)
                await command.read()
    assert command.watch.is_free_for("b")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
async def test_no_two_nodes_hold_the_lease_under_random_faults(seed, autojump_clock):
    chance = random.Random(seed)
    async with running_cluster() as cluster:
        for _ in range(40):
            link = cluster.links[chance.choice([*cluster.links, *cluster.active])]
            link.state = chance.choice(["up", "up", "up", "down", "silent", "deaf"])
            link.delay_s = chance.choice([0.01, 0.5, 2.9, 4])
            await trio.sleep(chance.uniform(0, 20))
        cluster.set_all(state="up", delay_s=0.01)
        with trio.fail_after(30):
            await cluster.holder()
        assert len(cluster.terms) > 2
        assert all(before < after for (before, _), (after, _) in pairwise(cluster.terms))


async def test_a_holder_that_was_frozen_is_cancelled_and_does_not_release(mock_clock):
    link, candidate = Link([]), Lease(holder="a", name="one")
    mock_clock.autojump_threshold, election = 0, Election(link)
    await election.read()
    tenure = await election.claim(candidate)
    async with election.hold(tenure):
        mock_clock.jump(VALID_S)
        assert not tenure.is_valid
        await trio.lowlevel.checkpoint()
        pytest.fail("it went on after its lease")
    assert not election.lease.is_released


def test_a_released_lease_is_reserved_for_its_successor_for_a_while():
    watch, lease = Watch(), Lease(holder="a", name="", is_released=True, successor="b")
    watch.record(lease, 100)
    assert [watch.is_free_for(name) for name in "abc"] == [False, True, False]
    watch.record(lease, 100 + SUCCESSOR_S)
    assert all(map(watch.is_free_for, "abc"))


def test_the_stored_form_is_stable_and_may_gain_fields():
    lease = Lease.decode(GOLDEN)
    assert (lease.term, lease.standbys, lease.encode()) == (3, {"b": "two"}, GOLDEN)
    assert Lease.decode(json.dumps({**json.loads(GOLDEN), "newer": 1}).encode()) == lease
    for damaged in (b"", b"[]", b"{}", GOLDEN[:-9], GOLDEN.replace(b"3,", b'"3",')):
        with pytest.raises(ValueError, match=r"lease|char"):
            Lease.decode(damaged)
