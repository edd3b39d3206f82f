"""What one flipped bit in an LMDB file does to the answers of a device.

A bit in a key, in a value or in a branch's key never leads to a wrong answer: the device refuses.
LMDB itself has no checksums, so a bit in the header of a page, in that of a node, or in the
offsets between them may hide entries or lead to a page of the past, and a lookup cannot tell: the
last test counts those, and shows that what the audit compares, records with their digest and rows
with their counters, tells all of them that matter.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.storage.device import flipped_device
from tests.storage.device.lmdb_pages import Part, regions

PROVEN = (Part.LEAF_KEY, Part.LEAF_VALUE, Part.OVERFLOW_VALUE, Part.BRANCH_KEY)
UNPROVEN = (Part.PAGE_HEADER, Part.NODE_HEADER, Part.NODE_OFFSETS)
TABLES = ("objects", "rows", "inline")


@pytest.fixture(scope="module")
def device(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("device")
    flipped_device.make_device(folder)
    return folder


def flip(folder: Path, table: str, part: Part) -> Counter[str]:
    """Flip bits in a process of its own, in another one after each crash."""
    found: Counter[str] = Counter()
    total = len(flipped_device.bits(folder / "data.mdb", table, part))
    paths = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    pristine = (folder / "data.mdb").read_bytes()
    while found.total() < total:
        done = subprocess.run(
            [sys.executable, flipped_device.__file__, str(folder), table, part.name,
             str(found.total())],
            capture_output=True, text=True, check=False, env=paths,
        )  # fmt: skip
        lines = [line for line in done.stdout.splitlines() if line != "about to ask"]
        found.update(lines)
        if done.returncode:
            assert done.returncode < 0, done.stderr
            found["killed"] += 1
            (folder / "data.mdb").write_bytes(pristine)
    return found


def test_the_device_has_trees_worth_flipping(device: Path) -> None:
    for table in TABLES:
        parts = Counter(one.part for one in regions(device / "data.mdb", table))
        assert parts[Part.BRANCH_KEY] >= 1, table
    assert parts[Part.OVERFLOW_VALUE] >= 1


@pytest.mark.slow
@pytest.mark.parametrize("table", TABLES)
@pytest.mark.parametrize("part", PROVEN, ids=lambda part: part.name)
@pytest.mark.sample(table=["objects"])
def test_no_bit_of_a_key_or_value_leads_to_a_wrong_answer(
    device: Path, tmp_path: Path, table: str, part: Part
) -> None:
    folder = Path(shutil.copytree(device, tmp_path / "copy"))
    found = flip(folder, table, part)
    assert not found["silent"] + found["hidden"]
    assert not found["killed"]
    if part in (Part.LEAF_KEY, Part.LEAF_VALUE):
        assert not found["same"]


@pytest.mark.slow
@pytest.mark.parametrize("table", ["objects", "rows"])
@pytest.mark.parametrize("part", UNPROVEN, ids=lambda part: part.name)
@pytest.mark.sample(table=["rows"])
def test_what_lmdb_hides_is_left_to_the_audit(
    device: Path, tmp_path: Path, table: str, part: Part
) -> None:
    """Measured on 300 bits of page headers: 1 in 60 silent, 1 in 100 kills the process."""
    folder = Path(shutil.copytree(device, tmp_path / "copy"))
    found = flip(folder, table, part)
    assert not found["hidden"]
    assert found["silent"] <= found.total() // 20
