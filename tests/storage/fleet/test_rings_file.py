"""Rings that are cut short, damaged or another cluster's are refused, and nothing changes."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from blake3 import blake3
from hypothesis import given
from hypothesis import strategies as st

from atoll.errors import RefusedError
from atoll.world.simulated import MemoryDisk
from ring.builder import Builder
from storage.fleet.mover import install_rings
from storage.placement.rings import check_successor, read_rings, write_rings
from storage.placement.rings_file import FILE_NAME, RingsFile, Stage, read_epoch
from tests.storage.fleet.fleet_samples import CLUSTER_ID, add, begin, first_rings

RINGS = Path("/rings")
SMALL = RingsFile(
    cluster_id=CLUSTER_ID,
    epoch=7,
    floor=5,
    stage=Stage.JOINING,
    joined=1,
    rings={"accounts": b"ring"},
    other={"accounts": b"another"},
    policies=b"policies",
    nodes={"10.0.0.1:6201": 0},
)
GOLDEN = "4c14bf1eb34f1429"


def test_bytes_stay_as_they_are() -> None:
    assert RingsFile.load(SMALL.dump()) == SMALL
    assert blake3(SMALL.dump()).hexdigest()[:16] == GOLDEN


@given(st.integers(0, len(SMALL.dump()) - 1), st.integers(1, 255))
def test_what_is_cut_short_or_damaged_is_refused(at: int, change: int) -> None:
    data = SMALL.dump()
    with pytest.raises(RefusedError):
        RingsFile.load(data[:at])
    damaged = bytearray(data)
    damaged[at] ^= change
    with pytest.raises(RefusedError):
        RingsFile.load(bytes(damaged))


def test_a_node_takes_only_the_rings_of_its_cluster() -> None:
    ours = first_rings(4)
    theirs = begin(ours, lambda builder: add(builder, 4)).file
    assert check_successor(ours, theirs, CLUSTER_ID, "there").file is theirs
    with pytest.raises(RefusedError, match="cluster id is ffff, it should be"):
        check_successor(ours, replace(theirs, cluster_id="ffff"), CLUSTER_ID, "there")
    stranger = Builder(4, 3, lineage="cd" * 16)
    for device in range(4):
        add(stranger, device)
    stranger.rebalance(1, 1.0)
    foreign = replace(theirs, rings={**theirs.rings, "accounts": stranger.dump()}, other={})
    with pytest.raises(RefusedError, match="the lineage of ring accounts is cdcd"):
        check_successor(ours, replace(foreign, stage=Stage.REST), CLUSTER_ID, "there")


def test_a_damaged_file_stops_the_node_and_stays_as_it_is() -> None:
    disk = MemoryDisk(1 << 20)
    disk.make_folder(RINGS)
    write_rings(disk, RINGS, first_rings(4).file)
    assert read_epoch(disk, RINGS) == 0
    assert read_rings(disk, RINGS).file.cluster_id == CLUSTER_ID
    whole = first_rings(4).file.dump()
    disk.replace(RINGS / FILE_NAME, whole[:-100])
    with pytest.raises(RefusedError, match=f"{FILE_NAME}: damaged or cut short"):
        read_rings(disk, RINGS)
    assert disk.entries(RINGS) == [FILE_NAME]


def test_a_slow_process_does_not_replace_newer_rings() -> None:
    disk, rings = MemoryDisk(), first_rings(3, 3)
    disk.make_folder(RINGS)
    node = Mock(follower=Mock(rings=rings), cluster=Mock(cluster_id=CLUSTER_ID))
    for epoch in (9, 8):
        install_rings(Mock(disk=disk), node, RINGS, replace(rings.file, epoch=epoch))
    assert read_epoch(disk, RINGS) == 9
