"""A group that changes one row several times leaves counters that match the rows."""

from itertools import product

import pytest

from storage.model.mutation import ForgetRow, WithdrawRow
from storage.model.row import read_row
from storage.simulation.inspection import _check_counters, _check_sums
from tests.storage.writer.test_leftovers import Bench


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_group_has_the_effect_of_its_mutations_in_order(is_deleted):
    for kinds in product(range(4 if is_deleted else 3), repeat=2):
        rows = []
        for is_grouped in (False, True):
            bench = Bench()
            _, old = bench.samples.delete("a") if is_deleted else bench.samples.put("a", b"old")
            choices = (
                bench.samples.delete("a")[1],
                bench.samples.put("a", b"newest")[1],
                WithdrawRow(*old[:4], old.row.timestamp),
                ForgetRow(*old[1:4], old.row.timestamp),
            )
            group = [choices[kind] for kind in kinds]
            bench.apply([old])
            bench.writer.apply([group] if is_grouped else [[one] for one in group])
            with bench.index.snapshot() as snapshot:
                _check_counters(snapshot, str(kinds))
                _check_sums(snapshot, str(kinds))
                rows.append(read_row(snapshot, old.owner_id, b"a"))
        assert rows[0] == rows[1], kinds
