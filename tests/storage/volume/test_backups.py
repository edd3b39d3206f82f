"""Backups: what comes back is what was there, and room is taken once."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio
from memory_store import memory_store
from volume_rig import SIZE_BYTES, A, B, Node, nodes

import storage.volume.backups
from atoll.errors import OperatorError
from storage.proxy.engine import Engine
from storage.services.account import StoredAccount
from storage.volume.backups import CONTAINER, Backups
from storage.volume.nbd.client import ExportClient, ExportError, open_export
from storage.volume.nbd.server import serve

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
    async with backing_up(monkeypatch) as (node, backups):
        for number in range(8):
            await node.write(A, number * 8, number + 1)
        await node.volumes.clone(A, None, B)
        await node.write(A, 9, 20, 8)
        await node.write(A, 40, 0)
        changed = await node.volumes.changes((A, B), (None, None), 4096)
        assert changed == [(9 * 4096, 8 * 4096), (40 * 4096, 4096)]
        async with client(node, await node.attach(B)) as export:
            await backups.make("old", export, SIZE_BYTES)
        lost = (await backups.get("old")).chunks[7]
        await backups._account.delete(CONTAINER, f"chunks/{lost.hex()}")
        async with client(node, await node.attach(A)) as export:
            read, offsets = export.read, []
            monkeypatch.setattr(export, "read", lambda *at: offsets.append(at[0]) or read(*at))
            await backups.make("new", export, SIZE_BYTES, parent="old", changed=changed)
            assert offsets == [one * CHUNK_BYTES for one in (1, 2, 7)]
            await backups.make("all", export, SIZE_BYTES, parent="gone")
        assert (await backups.get("new")).chunks == (await backups.get("all")).chunks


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
            async with backups._sign("removing/", "making/"):
                with pytest.raises(OperatorError, match="removing"):
                    await backups.make("c", export, SIZE_BYTES)
            async with backups._sign("making/", "removing/"):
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
