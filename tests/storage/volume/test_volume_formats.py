"""What is on users' disks stays readable."""

from __future__ import annotations

import numpy as np
import pytest
from trio.testing import MockClock

from atoll.world.simulated import simulated_world
from storage.simulation.volumes.machine import ModelMemory
from storage.volume.catalog.register import Attachment, Copy, Listing, Ref, Snapshot
from storage.volume.cluster import Site
from storage.volume.errors import DamagedError
from storage.volume.front.watermark import Watermark, read_watermark, volume_of
from storage.volume.segments.layout import ClosedHead, FileName
from tests.storage.volume.volume_rig import A, nodes

REGISTER = (
    b'ATOLLVOL\x01{"key":"default/a","id":"1","family":"2","size_bytes":4096,"made_s":3,'
    b'"phase":"ready","revision":4,"attachments":[{"name":"n","token":"t","node":"0",'
    b'"is_read_only":true,"is_remote":true}],"generation":5,"owner":"0","writer":"0","boot":"b",'
    b'"root":18446744073709551615,"position":6,"synced":7,"log":[{"serial":8,"number":9,"key":10,'
    b'"copies":[[["0",11],"f"]],"quorum":1,"span":[0,7]}],"closed":7,"shared":[12],'
    b'"snapshots":[{"name":"s","id":"i","size_bytes":4096,"made_s":3,"position":6,"root":12}]}'
)


async def test_a_register(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        node.fleet.registers[f"volumes/{A}"] = REGISTER
        one = await node.register()
        assert (one.root, one.position, one.synced, one.closed) == (2**64 - 1, 6, 7, 7)
        assert (one.generation, one.owner, one.writer, one.boot) == (5, "0", "0", "b")
        assert one.attachments == (Attachment("n", "t", "0", True, True),)
        assert one.log == (Listing(8, 9, 10, (Copy(Site("0", 11), "f"),), 1, (0, 7)),)
        assert (one.snapshots, one.shared) == ((Snapshot("s", "i", 4096, 3, 6, 12),), (12,))
        node.fleet.registers[f"volumes/{A}"] = REGISTER.replace(b"\x01", b"\x02")
        with pytest.raises(DamagedError, match="format"):
            await node.register()


def test_segments() -> None:
    golden = b"ATOLLBLK\x01\0\0\0\x07\0\0\0\0\0\0\0\x0a".ljust(4096, b"\0")
    assert ClosedHead(7, np.isin(np.arange(8192), [1, 3])).dump() == golden
    assert ClosedHead.parse(bytearray(golden)).slots()[:5].tolist() == [0, 1, 0, 2, 0]
    adopted = (golden[:8] + b"\x02" + golden[9:1044] + b"\x20").ljust(4096, b"\0")
    assert ClosedHead(7, np.isin(np.arange(8192), [1, 3]), 32).dump() == adopted
    assert ClosedHead.parse(bytearray(adopted)).slots()[:5].tolist() == [0, 33, 0, 34, 0]
    assert FileName.parse("p+a.b+1+2+3+4+n") == FileName("p/a.b", "1", "2", 3, 4, "n")


def test_a_watermark() -> None:
    memory = ModelMemory()
    watermark = Watermark(memory, simulated_world(0).random, Ref("pool/a", "1f"), 1)
    assert (volume_of(watermark.name), volume_of("a+b")) == (Ref("pool/a", "1f"), None)
    watermark.note_written(2)
    assert memory.read(watermark.name) == b"ATOLLWM\x01\2\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0"
    assert read_watermark(memory, watermark.name) == (2, 1)
    memory.regions[watermark.name][7] = 2
    assert read_watermark(memory, watermark.name) is None
