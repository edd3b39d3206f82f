"""A count of copies uses the rings of one epoch, and takes no slow answer for a dead device."""

from itertools import count

import pytest

from storage.ledger.ledger import Ledger
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from tests.storage.fleet.fleet_samples import first_rings
from tests.storage.ledger.test_ledger import SMALL, made, put
from tests.storage.memory_store import memory_store

pytestmark = pytest.mark.usefixtures("autojump_clock")


class Watched:
    """A replica that calls a function before each read."""

    def __init__(self, replica, before):
        self._replica, self._before = replica, before

    async def read(self, what, *arguments):
        self._before(self._replica.number, what, arguments)
        return await self._replica.read(what, *arguments)


def watched_ledger(env, before):
    replicas = {number: Watched(one.replica, before) for number, one in env.devices.items()}
    return Ledger(env.placement, replicas)


@pytest.mark.parametrize("late_reads", [1, 3], ids=["one-ring", "all-rings"])
async def test_devices_that_answer_late_once_are_asked_again(late_reads):
    calls = [count() for _ in range(3)]

    def time_out(number, *_):
        if next(calls[number]) < late_reads:
            raise ReplicaFailedError(number, "did not answer in time")

    async with memory_store(devices=3, replicas=3) as env:
        counts = await watched_ledger(env, time_out).read()
        assert (counts.unreadable, counts.short, counts.silent) == (0, 0, set())


async def test_a_ring_that_was_read_is_not_unreadable():
    def time_out(number, _, arguments):
        if arguments[0] == bytes(len(arguments[0])):  # the ring of policy 0
            raise ReplicaFailedError(number, "did not answer in time")

    async with memory_store(devices=3, replicas=3) as env:
        counts = await watched_ledger(env, time_out).read()
        assert [ring.name for ring in counts.rings if ring.short] == ["objects-0"]
        assert counts.unreadable == counts.rings[-1].partitions


async def test_a_device_whose_entries_cannot_be_read_is_named():
    def time_out(number, what, _):
        if what is reads.MARKS:
            raise ReplicaFailedError(number, "did not answer in time")

    async with memory_store(devices=3, replicas=3) as env:
        container = await made(env)
        await put(env, container, "a", SMALL)
        env.devices[2].replica.failed = "away"
        await put(env, container, "a", SMALL + b"!")
        env.devices[2].replica.failed = None
        counts = await watched_ledger(env, time_out).read()
        assert counts.short
        assert counts.silent == {0, 1, 2}


async def test_new_rings_during_a_count_do_not_mix_with_the_old_ones():
    def adopt(number, *_):
        env.placement.adopt(first_rings(7).placement())  # it has one more policy
        raise ReplicaFailedError(number, "rings of epoch 0 no longer hold")

    async with memory_store(devices=3, replicas=3) as env:
        counts = await watched_ledger(env, adopt).read()
        assert [ring.name for ring in counts.rings][-2:] == ["objects-0", "objects-1"]
