"""A policy move does not wait for a step of a ring change that may be waiting for the move."""

from dataclasses import replace

import pytest

from storage.fleet.fence import next_rings
from storage.node.following import is_fence
from storage.placement.rings_file import RingsFile, Stage


@pytest.mark.parametrize("stage", [Stage.REST, Stage.PROVING, Stage.EMPTYING])
def test_a_fence_changes_only_the_epoch_and_the_floor(stage):
    before = RingsFile(cluster_id="c", epoch=6, floor=4, stage=stage, rings={}, joined=1)
    first = next_rings(before, 6, is_late=False)
    assert first == replace(before, epoch=7)
    assert next_rings(first, 6, is_late=True) is None
    second = next_rings(first, 6, is_late=False)
    assert second == replace(before, epoch=8, floor=7)
    assert next_rings(second, 6, is_late=False) is None


def test_only_the_very_next_epoch_of_the_same_rings_keeps_a_proof():
    before = RingsFile(cluster_id="c", epoch=6, floor=4, stage=Stage.PROVING, rings={}, joined=1)
    assert is_fence(before, replace(before, epoch=7, floor=6))
    assert not is_fence(before, replace(before, epoch=7, stage=Stage.FILLING, joined=0))
    assert not is_fence(before, replace(before, epoch=10, floor=8))  # it may have stepped back
