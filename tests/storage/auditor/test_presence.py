"""Payload files that vanish are noticed without reading any."""

from __future__ import annotations

import pytest

from storage.auditor.presence import Presence
from storage.duties.duty import free_duty
from tests.storage.ledger.test_ledger import LARGE, SMALL, agreed, ledger_of, made, put
from tests.storage.memory_store import MemoryStore, memory_store
from tests.storage.stored_payloads import images


def presence_of(env: MemoryStore, number: int) -> Presence:
    device = env.devices[number]
    duty = free_duty(env.world.clock)
    return Presence(env.world, device.index, device.payloads, device.replica, duty)


@pytest.mark.parametrize(("policy", "size"), [("3", 1), ("ec:2+2", 4)])
async def test_a_file_that_is_gone_is_missed(
    autojump_clock: object, policy: str, size: int
) -> None:
    async with memory_store(devices=4, replicas=3, policies=[policy]) as env:
        container = await made(env)
        for number in range(5):
            await put(env, container, f"o{number}", LARGE * size)
        await put(env, container, "small", SMALL)
        rounds = {number: presence_of(env, number) for number in env.devices}
        assert sum([await one.run_once() for one in rounds.values()]) == 0
        device = env.devices[1]
        paths = [path for path in env.disk.files if device.payloads.root in path.parents]
        stored = images(device.payloads)
        for path in paths:
            env.disk.unlink(path)
        assert (await ledger_of(env).read()).short == 0
        assert await rounds[1].run_once() == len(stored) > 0
        assert (await agreed(env)).short > 0
        assert await rounds[1].run_once() == 0
