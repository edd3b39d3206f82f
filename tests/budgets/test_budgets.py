"""The main requests stay within their recorded numbers of calls and messages."""

import tomllib

import pytest

from atoll import IS_COMPILED
from tests.budgets.measurement import BUDGETS, measure_cluster, measure_node

RISE_MAX = 0.05
FALL_MAX = 0.10
"""A budget that is far too high would hide the next rise, and so would a broken counter."""


def check(table, measured):
    budgets = tomllib.loads(BUDGETS.read_text())[table]
    assert measured.keys() == budgets.keys()
    misses = [
        f"{request}: {count} {unit}, but the budget is {budget}"
        for request, costs in measured.items()
        for unit, count in costs.items()
        if count != (budget := budgets[request][unit])
        if not budget * (1 - FALL_MAX) < count < budget * (1 + RISE_MAX)
    ]
    remedy = "If that is intended, run `python -m tests.budgets`, and say why in the commit."
    assert not misses, "\n".join([*misses, remedy])


@pytest.mark.process
def test_one_node(tmp_path):
    check("node", measure_node(tmp_path))


@pytest.mark.slow
@pytest.mark.skipif(IS_COMPILED, reason="calls in compiled code cannot be counted")
def test_simulated_cluster():
    check("cluster", measure_cluster())
