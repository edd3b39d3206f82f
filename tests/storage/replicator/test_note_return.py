"""A device that leaves hands on its notes about missing rows. Found by seed 1660022."""

from unittest.mock import patch

import pytest
import trio

from storage.fleet.removal import plan_removal
from storage.model.due import DueKind, owed_row_key
from storage.model.errors import UnavailableError
from storage.model.mutation import Authority, OweRow, PutObject
from storage.model.object import object_prefix
from storage.proxy.engine import Attributes, BytesBody
from storage.replica import reads
from storage.replicator import duty, note_return
from storage.simulation import machine
from storage.simulation.cluster import Shape
from tests.storage.fleet.test_healer import play
from tests.storage.memory_store import memory_store


@pytest.fixture
async def env(autojump_clock):
    async with memory_store(devices=5, replicas=3) as env:
        env.former, env.context = env.devices[0].replica, env.store.records.context
        yield env


def note_of(env, name, policy=0):
    now, prefix = env.store.clock.now(), object_prefix(policy, env.hasher("AUTH_a", "c", name))
    return OweRow(owed_row_key(prefix, now), "AUTH_a", "c", bytes(12), name, now)


def voters_of(env, note):
    return env.placement.object(0, env.hasher("AUTH_a", "c", note.name))


async def notes_on(replica):
    entries = await replica.read(reads.DUE_FROM, 2**32 - 1, 1000, b"")
    return {OweRow(one.key, *one.names) for one in entries if one.kind == DueKind.LIST_NAME}


async def test_each_voter_gets_all_notes_of_its_names(env, autojump_clock):
    notes = [note_of(env, str(number % 20)) for number in range(60)]
    await env.former.take([*notes, note_of(env, "of an unknown policy", policy=7)], 5)
    with patch.object(note_return, "GROUP_MAX", 4):
        await note_return.return_notes(env.context, env.former, 2**32 - 1)
    for number in range(1, 5):
        expected = {note for note in notes if number in voters_of(env, note)}
        assert await notes_on(env.devices[number].replica) == expected != set()


async def test_a_minority_of_voters_is_not_enough(env, autojump_clock):
    notes = (note_of(env, str(number)) for number in range(100))
    note = next(one for one in notes if 0 not in voters_of(env, one))
    await env.former.take([note], 5)
    first, second, _ = (env.devices[number].replica for number in voters_of(env, note))
    first.failed = "injected"
    await note_return.return_notes(env.context, env.former, 2**32 - 1)
    second.failed = "injected"
    with pytest.raises(UnavailableError):
        await note_return.return_notes(env.context, env.former, 2**32 - 1)


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "is_late"), [(1, False), (3, False), (3, True)])
def test_a_drain_waits_for_the_note_of_an_earlier_write(monkeypatch, replicas, is_late):
    monkeypatch.setattr(machine, "DUTIES", ("replicator", "updater"))
    late_write = []

    async def return_late(context, replica, until_s):
        if not is_late or late_write:  # a slow second copy is a known limit
            await trio.sleep(10)  # the device has no records left by now
        await note_return.return_notes(context, replica, until_s)
        while late_write:
            await replica.take([late_write.pop()], 5)
            await trio.sleep(3)  # until the device has reported the record

    monkeypatch.setattr(duty, "return_notes", return_late)

    async def drain(running):
        node = running.node
        container, name = await node.store.container("a", "c0"), "small"
        await node.store.put_object(container, name, Attributes("x/y", {}, {}), BytesBody(b"small"))
        record, name_hash = (
            await node.store.object(container, name),
            node.store.hasher("a", "c0", name),
        )
        key = owed_row_key(object_prefix(0, name_hash), record.changed)
        key = key[:-1] + bytes([key[-1] ^ 1])  # not the note of the record's last change
        note = OweRow(key, "a", "c0", container.id, name, record.created)
        leaving = node.placement.object(0, name_hash)[0]
        if is_late:
            write = PutObject(0, name_hash, record, b"small", authority=Authority.PEER)
            late_write.extend((note, write))
        else:
            await node.replicas[leaving].commit([note], 5)
        change = await plan_removal(running, [leaving], print)
        await change.begin()
        with trio.fail_after(50):
            await change.follow(print)
        for voter in node.placement.object(0, name_hash):
            assert note in await notes_on(node.replicas[voter])

    play(Shape(1, 4, replicas, 1), lambda scene: scene.worker.command(drain))
