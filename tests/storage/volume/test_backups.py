"""Backups: what comes back is what was there, and room is taken once."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace

import pytest
import trio
from trio.testing import MockClock

import storage.volume.backups
from atoll.errors import OperatorError
from atoll.failures import UnavailableError
from atoll.world.simulated import simulated_world
from storage.model import errors
from storage.proxy.engine import Engine
from storage.proxy.store import Store
from storage.services.account import StoredAccount
from storage.simulation.volumes.machine import LAYOUT
from storage.volume.backups import CONTAINER, Backups
from storage.volume.hosting.scratch import drop_scratch
from storage.volume.nbd.client import ExportClient, ExportError, open_export
from storage.volume.nbd.server import serve
from storage.volume.volumes import LEAF_BYTES
from tests.storage.memory_store import memory_store
from tests.storage.volume.volume_rig import SIZE_BYTES, A, B, C, Node, nodes
from tests.storage.wrong_clocks import DAY_S, jump

CHUNK_BYTES = 8 * 4096


@asynccontextmanager
async def backing_up(
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[tuple[Node, Backups]]:
    monkeypatch.setattr(storage.volume.backups, "CHUNK_BYTES", CHUNK_BYTES)
    async with memory_store() as store, nodes() as (node,), trio.open_nursery() as nursery:

        async def engine() -> Engine:
            return store.store

        nursery.start_soon(serve, await node.world.network.listen("/nbd"), node.process.exports)
        yield node, Backups(StoredAccount("AUTH_a", engine), node.world)
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def client(node: Node, export: str) -> AsyncIterator[ExportClient]:
    async with open_export(node.world.network, f"nbd+unix:///{export}?socket=/nbd") as opened:
        yield opened


async def test_a_backup_takes_what_is_new_and_gives_it_back(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with backing_up(monkeypatch) as (node, backups):
        new_bytes = []
        for number in (1, 2):
            await node.write(A, number * 9, number, 5)
            await node.volumes.snapshot(A, f"s{number}")
            async with client(node, f"a@s{number}") as export:
                new_bytes.append(await backups.make(f"b{number}", export, SIZE_BYTES))
        assert new_bytes == [CHUNK_BYTES, CHUNK_BYTES]
        await backups.remove("b1")
        await node.volumes.create(B, SIZE_BYTES)
        async with client(node, await node.attach(B)) as export:
            await backups.restore(await backups.get("b2"), export)
        expected = await node.read("a@s2")
        assert await node.read(await node.attach(B)) == expected
        assert expected[9:14] + expected[18:23] == [1] * 5 + [2] * 5
        await backups.remove("b2")
        assert await backups._all("") == []


async def test_only_what_changed_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    async def chunks_read(name: str, **how: bool) -> list[int]:
        stamps = await node.volumes.stamps(A, LEAF_BYTES, range(9))
        async with client(node, await node.attach(A)) as export:
            read, offsets = export.read, []
            monkeypatch.setattr(export, "read", lambda *at: offsets.append(at[0]) or read(*at))
            await backups.make(name, export, 4 * LEAF_BYTES, volume="a", stamps=stamps, **how)
        return [one // LEAF_BYTES for one in offsets]

    async with backing_up(monkeypatch) as (node, backups):
        monkeypatch.setattr(storage.volume.backups, "CHUNK_BYTES", LEAF_BYTES)
        await node.volumes.resize(A, 4 * LEAF_BYTES)
        for number in range(4):
            await node.write(A, number * 512, number + 1)
        assert await chunks_read("old") == [0, 1, 2, 3]
        await node.write(A, 512, 20)
        await node.write(A, 1024, 0)
        await node.close_all()
        lost = (await backups.get("old")).chunks[3]
        await backups._account.delete(CONTAINER, f"chunks/{lost.hex()}")
        assert await chunks_read("new") == [1, 3]
        assert await chunks_read("all", is_full=True) == [0, 1, 3]
        assert (await backups.get("new")).chunks == (await backups.get("all")).chunks
        await backups._put("stamps/b/golden", b"\x92\x01\x81\xa1s\xc4\x01\x07")
        assert await backups._hashes("b", {"07"}) == {"s": b"\7"}
        await backups.remove("old")
        assert [one.name for one in await backups._all("s")] == ["stamps/a/all", "stamps/a/new"]


async def test_stamps_are_equal_only_for_equal_bytes(autojump_clock: MockClock) -> None:
    async with nodes(layout=replace(LAYOUT, numbers=20)) as (node,):
        far, volumes = 2**18 + 7, node.volumes  # behind the first page of each height

        async def stamps(key: str) -> set[str]:
            return {*(await volumes.stamps(key, 2 * LEAF_BYTES, range(far, far + 1))).values()}

        await volumes.create(B, (2 * far + 1) * LEAF_BYTES)
        await node.write(B, far * 1024, 1)
        await volumes.clone(B, None, C)
        seen = await stamps(B)
        assert seen == await stamps(C)
        await volumes.resize(B, 2**41)
        seen |= await stamps(B)
        for block in (0, 1023):
            await node.write(B, far * 1024 + block, 2)
            seen |= await stamps(B)
        assert len(seen) == 4
        await node.write(C, 0, 1)
        assert not await stamps(B), "numbers of segments come round again"


async def test_scratch_volumes_last_while_somebody_is_connected(autojump_clock: MockClock) -> None:
    async with nodes(2) as (node, other):
        for one in (node, other):
            node.fleet.nursery.start_soon(drop_scratch, one.volumes, one.process.exports)
        for name in ("used", "left", "bare"):
            await node.volumes.clone(A, None, f"scratch/{name}")
        await node.write("scratch/left", 0, 1)
        async with node.process.exports.open(await node.attach("scratch/used")):
            await trio.sleep(120)
        assert await node.volumes.catalog.registers.names() == [A, "scratch/used"]


async def test_what_cannot_be_backed_up_says_why(monkeypatch: pytest.MonkeyPatch) -> None:
    async with backing_up(monkeypatch) as (node, backups):
        await node.volumes.snapshot(A, "s")
        async with client(node, "a@s") as export:
            await backups._put("proofs/b", b"-")  # of one that was removed during its rehearsal
            await backups.make("b", export, SIZE_BYTES)
            assert await backups.proofs() == {"b": None}
            for name, reason in (("b", "already"), ("x/y", "no name")):
                with pytest.raises(OperatorError, match=reason):
                    await backups.make(name, export, SIZE_BYTES)
            async with backups._lease("removing/"):
                with pytest.raises(OperatorError, match="removing"):
                    await backups.make("c", export, SIZE_BYTES)
            async with backups._lease("making/"):
                with pytest.raises(OperatorError, match="making"):
                    await backups.remove("b")
            with pytest.raises(ExportError, match="read-only"):
                await export.write(0, bytes(4096))
        await backups._put("volumes/notes.txt", b"copied on Monday")
        with pytest.raises(OperatorError, match="txt in volume-backups is no backup"):
            await backups.get("notes.txt")
        with pytest.raises(OperatorError, match="no backup"):
            await backups.get("none")
        with pytest.raises(ExportError, match="no such volume"):
            async with client(node, "none"):
                pass


async def test_a_command_that_died_holds_up_others_for_minutes_only(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with backing_up(monkeypatch) as (_, backups):
        await backups._put("making/killed", b"-")
        await trio.sleep(125)
        await backups.remove("b")
        assert await backups._all("") == []


@pytest.mark.parametrize(("pause_s", "kept"), [(40, ["b"]), (100, [])])
async def test_a_backup_may_be_slow_but_not_be_taken_for_dead(
    pause_s: int, kept: list[str], autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def put_slowly(container, name, *content, **options):
        if not name.startswith(("making/", "removing/")):
            await trio.sleep(pause_s if name == "volumes/b" else 40)
        return await put(container, name, *content, **options)

    async with backing_up(monkeypatch) as (node, backups):
        await node.write(A, 0, 1, 9)
        put = backups._account.write
        monkeypatch.setattr(backups._account, "write", put_slowly)
        async with client(node, await node.attach()) as export:
            with nullcontext() if kept else pytest.raises(OperatorError, match="stood still"):
                await backups.make("b", export, SIZE_BYTES)
        assert list(await backups.proofs()) == kept


async def test_a_silent_server_is_given_up(autojump_clock: MockClock) -> None:
    network = simulated_world(0).network
    await network.listen("/nbd")
    with trio.fail_after(3600), pytest.raises(ExportError, match="silent"):
        async with open_export(network, "nbd+unix:///a?socket=/nbd"):
            pass


@asynccontextmanager
async def rehearsed(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[tuple[Node, Backups, list]]:
    """Yield the backups "old" and "twin" of three chunks, and the names of these."""
    async with backing_up(monkeypatch) as (node, backups):
        for number in range(3):
            await node.write(A, 8 * number, number + 1, 8)
        for name in ("old", "twin"):
            await back_up(node, backups, name)
            async with new_volume(node, name) as scratch:
                await backups.rehearse(name, scratch)
        assert all((await backups.proofs()).values())
        yield node, backups, [f"chunks/{one.hex()}" for one in (await backups.get("old")).chunks]


async def back_up(node: Node, backups: Backups, name: str) -> int:
    stamps = {number: f"unchanged {number}" for number in range(3)}
    async with client(node, await node.attach()) as export:
        return await backups.make(name, export, SIZE_BYTES, volume="a", stamps=stamps)


@asynccontextmanager
async def new_volume(node: Node, name: str) -> AsyncIterator[ExportClient]:
    await node.volumes.create(f"default/{name}", SIZE_BYTES)
    async with client(node, await node.attach(f"default/{name}")) as export:
        yield export


def break_reads(monkeypatch: pytest.MonkeyPatch, chunk: str, error: Exception) -> None:
    async def get_object(engine, container, name, *more):
        if name == chunk:
            raise error
        return await real(engine, container, name, *more)

    real = Store.get_object
    monkeypatch.setattr(Store, "get_object", get_object)


@pytest.mark.parametrize("change", ["chunk missing", "chunk replaced", "other cloud", "old proof"])
async def test_a_proof_holds_only_for_what_was_rehearsed(
    change: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with rehearsed(monkeypatch) as (node, backups, chunks):
        if change == "chunk missing":
            await backups._account.delete(CONTAINER, chunks[1])
        elif change == "chunk replaced":
            await backups._put(chunks[1], b"damaged")
        elif change == "other cloud":
            backups = Backups(backups._account, node.world, cloud="other")
        else:
            await backups._put("proofs/old", b"-")
        assert (await backups.proofs())["old"] is None


@pytest.mark.parametrize("is_lost_by_store", [False, True])
async def test_the_next_backup_replaces_all_chunks_that_were_found_damaged(
    is_lost_by_store: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with rehearsed(monkeypatch) as (node, backups, chunks):
        with monkeypatch.context() as patch:
            for chunk in (chunks[0], chunks[2]):
                if is_lost_by_store:
                    break_reads(patch, chunk, errors.PayloadLostError())
                else:
                    await backups._put(chunk, b"damaged")
            async with new_volume(node, "failed") as scratch:
                with pytest.raises(OperatorError, match="and 1 more"):
                    await backups.rehearse("old", scratch)
        assert await backups.proofs() == {"old": None, "twin": None}
        assert await back_up(node, backups, "new") == 2 * CHUNK_BYTES
        assert await back_up(node, backups, "newer") == 0
        async with new_volume(node, "again") as export:
            await backups.restore(await backups.get("old"), export)
        assert await node.read("default/again") == await node.read()


async def test_a_partial_restore_lists_what_it_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    async with rehearsed(monkeypatch) as (node, backups, chunks):
        await backups._account.delete(CONTAINER, chunks[0])
        await backups._put(chunks[1], b"damaged")
        backup = await backups.get("old")
        async with new_volume(node, "rest") as export:
            gaps = await backups.restore(backup, export, is_partial=True)
            assert await node.read("default/rest") == [0] * 16 + [3] * 8
            break_reads(monkeypatch, chunks[2], errors.UnavailableError())
            with pytest.raises(UnavailableError):  # an outage is no reason to give up data
                await backups.restore(backup, export, is_partial=True)
        assert [(one.offset, one.size_bytes, one.reason.split()[-1]) for one in gaps] == [
            (0, CHUNK_BYTES, "missing"),
            (CHUNK_BYTES, CHUNK_BYTES, "damaged"),
        ]
        for name in ("old", "twin"):
            await backups.remove(name)
        assert await backups._all("") == []


async def test_a_fast_clock_does_not_take_a_running_backup_for_dead(autojump_clock, monkeypatch):
    async with backing_up(monkeypatch) as (node, backups):
        await backups._put("making/running", b"-")
        for clock in {node.world.clock, (await backups._account._engine()).world.clock}:
            jump(clock, DAY_S)
        with pytest.raises(OperatorError, match="another command is making"):
            await backups.remove("b")
