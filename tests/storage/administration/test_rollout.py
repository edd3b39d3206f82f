"""Which nodes stay in service while a cluster has not recovered."""

from itertools import product

import pytest

from storage.administration.rollout import must_serve


def serving(uptimes_s, node_count):
    nodes = {str(number): uptime_s for number, uptime_s in enumerate(uptimes_s)}
    return {number for number in range(node_count) if must_serve(str(number), nodes, node_count)}


@pytest.mark.parametrize("count", [3, 4, 5])
def test_the_oldest_node_serves_and_the_youngest_waits(count):
    for running in (count, count - 1):
        for uptimes_s in product((0, 4, 8, 100), repeat=running):
            nodes, oldest_s, youngest_s = serving(uptimes_s, count), max(uptimes_s), min(uptimes_s)
            assert uptimes_s.index(oldest_s) in nodes
            assert (uptimes_s.index(youngest_s) in nodes) == (oldest_s - youngest_s <= 4)


def test_the_older_half_serves():
    assert serving((60, 50, 40, 30, 20, 10), 7) == {0, 1, 2}


def test_new_nodes_wait_even_if_they_outnumber_the_old_ones():
    assert serving((900, 20, 21, 22), 4) == {0}


@pytest.mark.parametrize("others_s", [(900, 900), (900, 60), (900, 1), (900,), ()])
def test_an_updated_node_waits_even_if_another_restarts_or_is_unreachable(others_s):
    assert 0 not in serving((20, *others_s), 3)


def test_two_nodes_that_each_find_the_other_slightly_older_both_serve():
    assert serving((20, 22), 3) == serving((22, 20), 3) == {0, 1}
