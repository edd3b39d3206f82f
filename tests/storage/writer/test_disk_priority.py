"""Groups with priority overtake others, in the disk client and in the disk process."""

import random
import socket
from contextlib import aclosing
from contextvars import copy_context
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from atoll.fairness.priority import start_priority
from atoll.world.real import SocketStream
from atoll.world.simulated import simulated_world
from storage.model.mutation import ACCEPTED, ClearDue, WriteEarly
from storage.model.object import Location, Where
from storage.writer.client import DiskClient
from storage.writer.frame import FrameDecoder, frame_before, split_frame
from storage.writer.outgoing import Outgoing
from storage.writer.service import DiskService
from tests.storage.storage_samples import Samples


async def applied_order(nursery, groups, urgent, pause_s=0):
    """Send groups to a busy disk process; those whose indexes are in `urgent` have priority."""

    async def run_apart(_timed, _apply, batch):
        applied.extend(batch)
        await trio.sleep(1)
        return [[ACCEPTED]] * len(batch)

    def send(index, group):
        if index in urgent:
            start_priority()
        client.start_commit(group, 60, lambda _: None)

    applied = []
    world = replace(simulated_world(1), threads=SimpleNamespace(run_apart=run_apart))
    service, client = DiskService(SimpleNamespace(apply=None), world), DiskClient(world, "/run/d")
    nursery.start_soon(service.serve, await world.network.listen("/run/d"), trio.Event())
    nursery.start_soon(client.run)
    nursery.start_soon(client.commit, [], 60)
    await trio.sleep(0.1)
    for index, group in enumerate(groups):
        copy_context().run(send, index, group)
        if pause_s:
            await trio.sleep(pause_s)
    await client.commit([], 60)
    return [groups.index(group) for group in applied[1:-1]]


@pytest.mark.parametrize("pause_s", [0, 0.01])
@pytest.mark.parametrize(
    ("sent", "expected"), [("abQcRd", "QRabcd"), ("abABCDEFGHIJ", "ABCDEFGHaIJb")]
)
async def test_priority_goes_first_without_starving_others(
    nursery, autojump_clock, pause_s, sent, expected
):
    groups = [[ClearDue(name.encode())] for name in sent]
    urgent = [index for index, name in enumerate(sent) if name.isupper()]
    order = await applied_order(nursery, groups, urgent, pause_s)
    assert "".join(sent[index] for index in order) == expected


async def test_an_empty_group_waits_for_all_earlier_ones(nursery, autojump_clock):
    assert await applied_order(nursery, [[ClearDue(b"a")], []], [1]) == [0, 1]


async def test_both_ends_agree_on_the_last_hint(nursery, autojump_clock):
    samples, groups = Samples(), []
    for name in "ab":
        put, image = samples.put(name, b"x")[0], name.encode() * 100_000
        put = put._replace(record=put.record._replace(location=Location(Where.FILE)), payload=image)
        groups += [[WriteEarly(put.record.payload_id, image[:-9])], [put]]
    first_hint, first, second_hint, second = groups
    order = await applied_order(nursery, [first_hint, second_hint, second, first], [1, 2])
    assert order == [2, 0, 3]


async def test_frames_stay_whole_and_only_ordinary_ones_are_overtaken():
    rng, outgoing, decoder, order = random.Random(0), Outgoing(), FrameDecoder(), []
    images = [rng.randbytes(rng.choice([0, 1000, 30_000])) for _ in range(200)]
    urgent = set(rng.sample(range(200), 60))
    near, far = map(SocketStream, socket.socketpair())

    async def post():
        for number, image in enumerate(images):
            near.buffer_up_to(8192)
            head = frame_before(bytes([number]), len(image))
            outgoing.post(head, image, is_last=rng.random() < 0.5, is_urgent=number in urgent)
            for _ in range(rng.randrange(4)):
                await trio.lowlevel.checkpoint()

    async with aclosing(near), aclosing(far), trio.open_nursery() as nursery:
        nursery.cancel_scope.relative_deadline = 60
        nursery.start_soon(outgoing.run, near)
        nursery.start_soon(post)
        while len(order) < len(images):
            for body, image in map(split_frame, decoder.feed(await far.receive())):
                assert image == images[body[0]]
                order.append(body[0])
        nursery.cancel_scope.cancel()
    assert order != sorted(order) == list(range(200))
    for index, number in enumerate(order):
        overtaken = {other for other in order[index:] if other < number}
        assert not overtaken or (number in urgent and not overtaken & urgent)
