"""Weights follow the sizes of devices, and a nearly full device gets less."""

from __future__ import annotations

import numpy as np
import pytest

from ring.builder import Builder
from storage.device.space import DeviceSpace
from storage.fleet.reweighting import plan_weights, relief_weights, takes_partitions_off
from storage.node.joining import parse_space
from storage.placement.rings import ACCOUNTS, Rings, open_rings
from storage.placement.rings_file import Stage
from storage.placement.weights import AUTO, Weight, is_skewed, set_weights, size_weights
from storage.rpc.errors import CallRefusedError
from tests.storage.fleet.fleet_samples import (
    CLUSTER_ID,
    LINEAGE,
    NOW_HOURS,
    add,
    begin,
    first_rings,
)

GIB = 2**30


def disks(*sizes_gib: float, names: str = "abcdefgh", full=()) -> dict[int, DeviceSpace]:
    return {
        number: DeviceSpace(names[number], int(size * GIB), int(size * GIB) * (number not in full))
        for number, size in enumerate(sizes_gib)
    }


def ring_of(weights: dict[int, Weight]) -> Builder:
    builder = Builder(6, 3, lineage=LINEAGE)
    for number in weights:
        add(builder, number)
    set_weights(builder, weights)
    return builder


def values(weights: dict[int, Weight]) -> list[float]:
    return [weights[number].value for number in sorted(weights)]


def devices(rings: Rings):
    return [one for one in rings.by_name[ACCOUNTS].devices if one]


def test_first_devices_get_their_share_of_their_file_system() -> None:
    assert values(size_weights((), disks(80, 80, 80, 8, names="abbc"), range(4))) == [
        100,
        50,
        50,
        10,
    ]


def test_devices_on_one_file_system_keep_weight_100() -> None:
    for word in (AUTO, ""):
        ring = ring_of(dict.fromkeys(range(3), Weight(100, word)))
        for new in (3, 4):
            weights = size_weights(ring.devices, disks(*[55] * (new + 1), names="a" * 5), [new])
            assert set(values(weights)) == {100}
            add(ring, new)
            set_weights(ring, weights)


def test_a_second_device_on_a_disk_halves_the_first() -> None:
    ring = ring_of(dict.fromkeys(range(3), Weight(100, AUTO)))
    weights = size_weights(ring.devices, disks(9, 9, 9, 9, names="abcc"), [3])
    assert values(weights) == [100, 100, 50, 50]


def test_a_device_in_an_old_ring_gets_its_scale_and_follows_a_later_mount() -> None:
    ring = ring_of(dict.fromkeys(range(3), Weight(4)))
    weights = size_weights(ring.devices, disks(40, 40, 40, 80), [3])
    assert values(weights) == [8]
    add(ring, 3)
    set_weights(ring, weights)
    assert not is_skewed(ring.devices, size_weights(ring.devices, disks(40, 40, 40, 85)))
    weights = size_weights(ring.devices, disks(40, 40, 40, 1))
    assert values(weights) == [0.1]
    assert is_skewed(ring.devices, weights)


def test_a_fixed_weight_stays_relative_to_the_first_devices() -> None:
    ring = ring_of({0: Weight(100, AUTO), 1: Weight(200), 2: Weight(1)})
    assert not is_skewed(ring.devices, size_weights(ring.devices, disks(4000, 4000, 4000)))


def test_without_known_sizes_a_device_gets_the_usual_weight() -> None:
    ring = ring_of(dict.fromkeys(range(3), Weight(7)))
    assert size_weights(ring.devices, {3: disks(1)[0]}, [3]) == {3: Weight(7)}


def test_large_disks_do_not_put_two_copies_on_one_node() -> None:
    builder = Builder(6, 3, lineage=LINEAGE)
    for number in range(6):
        zone = number // 2
        builder.add_device(
            region=1, zone=zone, node=f"n{zone}", port=1, device=f"d{number}", weight=1
        )
    set_weights(builder, size_weights((), disks(90, 90, 10, 10, 10, 10), range(6)))
    builder.rebalance(1, NOW_HOURS)
    assert (np.sort(builder.table // 2, axis=0).T == [0, 1, 2]).all()


def test_a_nearly_full_device_gets_less_if_another_can_take_its_copies() -> None:
    for count in (3, 4):
        rings, spaces = first_rings(count), disks(*[0.16] + [55] * (count - 1), full=[0])
        weights = relief_weights(devices(rings), spaces, 0.75)
        assert weights == {0: Weight(0.2909)}
        plan = plan_weights(rings, CLUSTER_ID, weights, NOW_HOURS)
        assert takes_partitions_off(rings, plan, weights) == (count == 4)


def test_relief_goes_in_steps_and_ends() -> None:
    ring, steps = ring_of(dict.fromkeys(range(4), Weight(100, AUTO))), []
    while weights := relief_weights(ring.devices, disks(9, 9, 9, 9, full=[2]), 0.5):
        set_weights(ring, weights)
        steps += values(weights)
    assert steps == [50, 25, 12.5]
    assert 2 not in size_weights(ring.devices, disks(9, 9, 9, 9))


def test_a_device_that_is_too_small_to_be_filled_is_corrected_meanwhile() -> None:
    rings = begin(first_rings(3), lambda builder: add(builder, 3))
    file = plan_weights(rings, CLUSTER_ID, {3: Weight(0.3, AUTO)}, NOW_HOURS).file
    assert (file.stage, file.epoch) == (Stage.FILLING, rings.file.epoch + 1)
    assert (Builder.load(open_rings(file, "test").other["objects-0"].data).table == 3).sum() <= 1


@pytest.mark.parametrize("data", [b"\xc1", b"\x01", b"\x91\x01", b"\x93\x01\xa1x\x01"])
def test_a_malformed_space_is_refused(data: bytes) -> None:
    with pytest.raises(CallRefusedError, match="malformed"):
        parse_space(data)
