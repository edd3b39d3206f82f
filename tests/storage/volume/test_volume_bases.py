"""Volumes that begin with a raw image: at once, and whatever becomes of the image."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from itertools import permutations

import numpy as np
import pytest
import trio
from trio.testing import MockClock

from native.volume import BLOCK_BYTES, Place
from storage.proxy.engine import Engine
from storage.services.account import StoredAccount
from storage.volume import loans
from storage.volume.errors import DamagedError, MissingError, VolumeError
from storage.volume.model import Origin, Usage
from storage.volume.segments.base import ROOT, leaf_place, upper_page
from tests.storage.memory_store import memory_store
from tests.storage.volume.volume_rig import SIZE_BYTES, B, C, Node, addressed, block, nodes

MIB = 2**20
ORIGIN = Origin("image", "data", "raw")


async def content(node: Node, key: str) -> bytes:
    async with node.process.exports.open(await node.attach(key)) as export:
        return bytes(await export.read(0, export.size_bytes))


@pytest.mark.slow
async def test_a_clone_outlives_its_image_and_trims_free_it(autojump_clock: MockClock) -> None:
    some = random.Random(0).randbytes
    image = some(MIB) + bytes(28 * MIB) + some(2 * MIB - 100)
    async with nodes() as (node,):
        node.fleet.images["raw"] = image
        await node.volumes.create(B, 33 * MIB, ORIGIN)
        await node.volumes.clone(B, None, C)
        await node.write(C, 0, 7)
        await node.write(C, 1, 0)
        assert (await node.volumes.usage(B))[""] == Usage(3 * MIB, 2 * BLOCK_BYTES)
        wanted = b"".join((block(7), block(0), image[2 * BLOCK_BYTES :])).ljust(33 * MIB, b"\0")
        assert (await content(node, C) == wanted, node.fleet.segments) == (True, {})
        await node.volumes.delete(B)
        await node.restart(cuts_power=True)
        await trio.sleep(20)
        assert (await content(node, C) == wanted, node.fleet.images) == (True, {})
        await node.write(C, 0, 0, 30 * MIB // BLOCK_BYTES - 1)
        await node.close_all(C)
        await node.restart()
        assert (await content(node, C)).endswith(wanted[30 * MIB - BLOCK_BYTES :])
        assert sum(map(len, node.fleet.segments.values())) < 1.1 * MIB


async def test_no_other_image_is_served(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        with pytest.raises(MissingError):
            await node.volumes.create(B, SIZE_BYTES, ORIGIN)
        node.fleet.images["raw"] = bytes(block(1, 2))
        with pytest.raises(VolumeError, match="8192 bytes or more"):
            await node.volumes.create(B, BLOCK_BYTES, ORIGIN)
        await node.volumes.create(B, SIZE_BYTES, ORIGIN)
        node.fleet.images["raw"] = bytes(block(2, 2))
        await trio.sleep(5)
        with pytest.raises(DamagedError):
            await node.read(B)


async def test_room_returns_while_there_is_none_for_the_image(autojump_clock: MockClock) -> None:
    async with nodes(segments=14) as (node,):
        node.fleet.images["raw"] = bytes(addressed(1, 0, 300))
        await node.volumes.create(B, 2 * MIB, ORIGIN)
        for number in range(2, 8):
            await node.write(B, 0, number, 40)
            await node.close_all(B)
        await trio.sleep(5)
        assert (await node.read(B), [*node.fleet.images]) == ([7] * 40 + [1] * 260, ["raw"])


def test_implied_words() -> None:
    def below(word: int) -> list[int]:
        return np.trim_zeros(np.frombuffer(upper_page(word, 1026 * MIB + 1), "<u8")).tolist()

    assert (ROOT, below(ROOT)) == (0x4_0000_0000, [0x3_0000_0000])
    assert below(0x3_0000_0000) == [0x2_0000_0000, 0x2_0000_0200]
    assert below(0x2_0000_0200) == [0x1_0000_0200, 0x1_0000_0201]
    assert Place.of(leaf_place(0x1_0000_0201)) == (35, 7683)


@pytest.mark.parametrize("order", ["".join(one) for one in permutations("abx")])
async def test_the_last_who_needs_an_object_deletes_it(order: str) -> None:
    async def engine() -> Engine:
        return store.store

    async def chunks() -> AsyncIterator[bytes]:
        yield b"raw"

    async with memory_store() as store:
        image = account, container, name = StoredAccount("AUTH_a", engine), "data", "raw"
        await account.write(container, name, chunks())
        assert [await loans.borrow(*image, one) for one in "ab"] == [True, True]
        for done, one in enumerate(order):
            assert await account.list(container)
            assert await loans.borrow(*image, "late") == ("x" not in order[:done])
            await loans.give_back(*image, "late")
            await (loans.discard(*image) if one == "x" else loans.give_back(*image, one))
        assert await account.list(container) == await account.list(loans.CONTAINER) == []
