"""What is on users' disks stays readable."""

from __future__ import annotations

import tarfile
from pathlib import Path

import numpy as np
import pytest
from trio.testing import MockClock
from volume_rig import A, nodes

from atoll.world import DiskError
from storage.simulation.volumes.machine import Machine
from storage.volume.adoption import Adoption
from storage.volume.catalog.register import Attachment, Copy, Listing, Snapshot
from storage.volume.cluster import Site
from storage.volume.errors import ERRORS, DamagedError
from storage.volume.segments.layout import ClosedHead, FileName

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
    assert FileName.parse("p+a.b+1+2+3+4+n") == FileName("p/a.b", "1", "2", 3, 4, "n")


@pytest.mark.parametrize("fails_at", ["", "rename", "read", "unlink"])
async def test_volumes_of_the_data_folder_move_into_the_store(
    fails_at: str, autojump_clock: MockClock
) -> None:
    """The archive is what the first version left when it was killed, with small segments."""

    def fail(machine: Machine, operation: str, path: Path) -> None:
        if operation == fails_at:
            raise DiskError(operation, path, "injected")

    async with nodes() as (node,):
        with tarfile.open(Path(__file__).with_name("first_volumes.tar.xz")) as archive:
            for member in archive:
                if content := archive.extractfile(member):
                    file = node.machine.disk.create_blocks(Path("/"), member.size)
                    file.write_at([content.read()], 0)
                    file.link(Path("/", member.name))
        adoption = Adoption(node.volumes, Path("/volumes"))
        if fails_at:
            node.fleet.on_disk = fail
            with pytest.raises((DiskError, *ERRORS)):
                await adoption.run()
            node.fleet.on_disk = lambda *_: None
        await adoption.run()
        assert [one for one in node.machine.disk.files if "volumes" in one.parts] == []
        assert await node.read("disk@monday") == [1] * 20
        await node.volumes.delete_snapshot("default/disk", "monday")
        await node.close_all("default/disk")
        assert await node.read("disk:599e0001") == [1, 2, 0, *[2] * 16, 1]
        assert await node.read("default/clone") == [1] * 20
