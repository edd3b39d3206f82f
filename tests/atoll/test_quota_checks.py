"""`admit` agrees with trying every number of items."""

import itertools

import pytest

from atoll.failures import TooLargeError
from atoll.quotas import UNLIMITED, admit, below_usage, check_quota


def test_admit_returns_the_most_items_that_fit():
    for limit, used, each, least in itertools.product(
        (UNLIMITED, 0, 3, 8), (0, 2, 9), (0, 1, 3), (1, 2)
    ):
        fitting = [n for n in range(least, 5) if limit < 0 or not each or used + n * each <= limit]
        arguments = (
            {"cores": limit},
            {"cores": each, "ram": 1},
            {"cores": used}.copy,
            TooLargeError,
        )
        if fitting:
            assert admit(*arguments, least=least, most=4) == max(fitting)
        else:
            with pytest.raises(TooLargeError) as raised:
                admit(*arguments, least=least, most=4)
            assert raised.value.args == ("cores", each * least, used, limit)


def test_usage_is_counted_only_if_a_limit_applies():
    counted = []
    for limits in ({}, {"ports": UNLIMITED}, {"ports": 1}):
        check_quota(limits, "ports", lambda one=limits: counted.append(one) or 0, TooLargeError)
    assert counted == [{"ports": 1}]


def test_limits_are_compared_with_usage():
    limits, used = {"a": 1, "b": 2, "c": UNLIMITED, "d": 0}, {"a": 2, "b": 2, "c": 2, "e": 2}
    assert below_usage(limits, used) == ["a"]
