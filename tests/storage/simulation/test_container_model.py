"""The deletion of a container may take a write that was read, but never an acknowledged one."""

import pytest

from storage.simulation.linearizability import Operation, Verdict, judge
from storage.simulation.models import Value, container_model


def explains(*steps):
    """Judge requests that follow each other. One without a result has an unknown outcome."""
    history = [
        Operation(kind, Value(payload, ""), 2 * at, *((2 * at + 1, *result) if result else ()))
        for at, (kind, payload, *result) in enumerate(steps)
    ]
    return judge(history, (True, None, False), container_model) is Verdict.EXPLAINED


FAILED, READ, DROP = ("put", "a"), ("read", "", "a"), ("drop", "", "done")


def test_a_write_that_was_only_read_does_not_prevent_the_deletion():
    assert explains(FAILED, READ, DROP)


@pytest.mark.parametrize(
    "steps",
    [
        [("put", "a", "a"), DROP],
        [("put", "b", "b"), FAILED, READ, DROP],
        [("put", "a", "a"), ("drop", ""), ("make", "", "done"), ("read", "", None)],
        [FAILED, READ, ("read", "", None)],
        [FAILED, READ, DROP, ("make", "", "done"), READ],
    ],
)
def test_other_losses_and_returns_are_reported(steps):
    assert not explains(*steps)
