"""A register or family record that is missing proves no deletion, because it may return."""

import pytest
import trio

from storage.simulation.volumes.objects import ModelObjects
from storage.volume.errors import MissingError, UnreachableError
from storage.volume.maintenance import TIDY_S, Upkeep
from storage.volume.model import Origin
from tests.storage.volume.volume_rig import BLOCKS, SIZE_BYTES, A, B, addressed, nodes

ORIGIN = Origin("image", "data", "raw")


async def lose(node, *prefixes):
    """Remove records as a recovery of the cluster may, and let all maintenance run."""
    node.machine.kill()
    records = node.fleet.registers
    lost = {name: records.pop(name) for name in list(records) if name.startswith(prefixes)}
    assert lost
    await node.machine.started()
    for family in await node.volumes.catalog.families.names():
        node.volumes.cleaner.liveness.request(family, walks=True)
    await trio.sleep(TIDY_S + 10)
    return lost


async def bring_back(node, lost):
    node.fleet.registers.update(lost)
    await node.restart()


async def fill(node, key, number):
    await node.write(key, 0, number, BLOCKS)
    await node.close_all(key)
    await node.detach(key)


def leftovers(node):
    return [*node.fleet.registers, *node.fleet.segments, *node.fleet.images, *node.files()]


@pytest.mark.parametrize("prefixes", [["volumes/"], ["families/"], ["volumes/", "families/"]])
async def test_a_volume_returns_with_its_records(autojump_clock, prefixes):
    async with nodes() as (node,):
        await node.write(A, 0, 1, BLOCKS)
        await node.close_all()
        await node.write(A, 0, 2)
        await bring_back(node, await lose(node, *prefixes))
        assert await node.read() == [2] + [1] * (BLOCKS - 1)


async def test_a_volume_without_closed_segments_keeps_its_open_ones(autojump_clock):
    async with nodes() as (node,):
        await node.write(A, 0, 1)
        await bring_back(node, await lose(node, "volumes/"))
        assert await node.read() == [1]


async def test_a_clone_frees_no_blocks_that_it_shares_with_a_lost_volume(autojump_clock):
    async with nodes() as (node,):
        await fill(node, A, 1)
        family = (await node.volumes.clone(A, None, B)).family
        lost = await lose(node, f"volumes/{A}")
        await fill(node, B, 2)
        await node.volumes.cleaner.clean(family, 1)
        await node.volumes.delete(B)
        await trio.sleep(10)
        await bring_back(node, lost)
        assert await node.read() == [1] * BLOCKS


async def test_a_lost_volume_keeps_its_image(autojump_clock):
    async with nodes() as (node,):
        node.fleet.images["raw"] = bytes(addressed(1, 0, 3))
        await node.volumes.create(B, SIZE_BYTES, ORIGIN)
        await bring_back(node, await lose(node, f"volumes/{B}"))
        assert await node.read(B) == [1] * 3


async def test_a_family_record_that_is_lost_while_the_image_is_copied(autojump_clock, monkeypatch):
    async def put_then_lose(objects, name, pieces, etag):
        if name.startswith(f"{family}/"):
            lost[key] = node.fleet.registers.pop(key)
        return await put(objects, name, pieces, etag)

    put, lost = ModelObjects.put, {}
    monkeypatch.setattr(Upkeep, "copy_bases", lambda _: trio.sleep_forever())
    async with nodes() as (node,):
        node.fleet.images["raw"] = bytes(addressed(1, 0, 3))
        family = (await node.volumes.create(B, SIZE_BYTES, ORIGIN)).family
        key = f"families/{family}"
        await node.write(B, 0, 2)
        await node.close_all(B)
        with monkeypatch.context() as patch:
            patch.setattr(ModelObjects, "put", put_then_lose)
            await node.volumes.cleaner.copy_base(family)
        await bring_back(node, lost)
        assert await node.read(B) == [2, 1, 1]


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_deleting_or_replacing_a_lost_volume_frees_its_space(autojump_clock, is_replaced):
    async with nodes() as (node,):
        await node.write(A, 0, 1, BLOCKS)
        await node.close_all()
        await node.write(A, 0, 2)
        await lose(node, "volumes/")
        if is_replaced:
            await node.volumes.create(A, SIZE_BYTES)
            await trio.sleep(2 * TIDY_S)
            assert (node.fleet.segments, node.files()) == ({}, [])
        await node.volumes.delete(A)
        await trio.sleep(60)
        assert leftovers(node) == []
        with pytest.raises(MissingError):
            await node.volumes.delete(A)


async def test_deleting_a_lost_volume_supersedes_its_register(autojump_clock, monkeypatch):
    """Otherwise a disk could bring the volume back, although its family no longer lists it."""

    async def note_then_delete(objects, name, *arguments):
        deleted.append(name)
        return await delete(objects, name, *arguments)

    delete, deleted = ModelObjects.delete, []
    async with nodes() as (node,):
        await fill(node, A, 1)
        await lose(node, "volumes/")
        monkeypatch.setattr(ModelObjects, "delete", note_then_delete)
        await node.volumes.delete(A)
        assert f"volumes/{A}" in deleted


@pytest.mark.parametrize("step", range(6))
async def test_an_interrupted_removal_frees_all_space(autojump_clock, monkeypatch, step):
    def failing(real):
        async def change(objects, *arguments):
            if objects.content is node.fleet.registers:
                changes.append(arguments)
                if len(changes) > step and arguments[0].startswith("volumes/"):
                    raise UnreachableError("planted")
            return await real(objects, *arguments)

        return change

    changes = []
    async with nodes() as (node,):
        await node.write(A, 0, 1, BLOCKS)
        await node.volumes.snapshot(A, "s")
        await node.volumes.stored(await node.register(), "s")
        await node.detach()
        await node.volumes.delete(A, with_snapshots=True)
        with monkeypatch.context() as patch:
            for method in ("put", "delete"):
                patch.setattr(ModelObjects, method, failing(getattr(ModelObjects, method)))
            await trio.sleep(20)
        await node.restart()
        await trio.sleep(60)
        assert leftovers(node) == []


async def test_a_clone_that_joins_after_its_removal_is_not_lost(autojump_clock, monkeypatch):
    async def join_late(register, first):
        await node.volumes.remove(register.ref)
        await join(register, first)

    async with nodes() as (node,):
        await fill(node, A, 1)
        join = node.volumes.catalog.join
        monkeypatch.setattr(node.volumes.catalog, "join", join_late)
        with pytest.raises(MissingError):
            await node.volumes.clone(A, None, B)
        await node.volumes.delete(A)
        await trio.sleep(60)
        assert leftovers(node) == []
