"""When a listed node creates a cluster, and what it says while it waits."""

from dataclasses import replace

import pytest

from storage.formation.decision import (
    Create,
    Join,
    State,
    Status,
    Wait,
    decide,
    default_policies,
    find_exclusion,
)

A, B, C = (Status(address=at, nodes=("a", "b", "c"), state=State.EMPTY, nonce=at) for at in "abc")


def member(node, cluster_id="1", **changes):
    return replace(node, state=State.MEMBER, cluster_id=cluster_id, **{"token": "t"} | changes)


def standalone(node, cluster_id="1"):
    return replace(node, state=State.STANDALONE, cluster_id=cluster_id)


def step(own, *others):
    answers = dict(zip(sorted({*"abc"} - {own.address}), others, strict=True))
    return decide(own, answers, answers)


def test_only_one_node_creates_the_cluster():
    assert step(A, B, C) == Create([A, B, C])
    assert step(B, A, C) == Wait(["a has yet to create the cluster"])
    assert step(A, standalone(B), C) == Wait(["b has yet to create the cluster"])
    assert step(standalone(B), A, C) == Create([standalone(B), A, C])


@pytest.mark.parametrize("before", [member(C), replace(C, nonce="older"), "does not answer"])
def test_a_node_that_was_just_emptied_may_have_let_another_join(before):
    assert isinstance(decide(A, {"b": B, "c": C}, {"b": B, "c": before}), Wait)


@pytest.mark.parametrize("nodes", ["bc", "abc", "abcd"])
def test_one_member_is_enough_to_join(nodes):
    found = step(A, "does not answer", member(C, nodes=tuple(nodes)))
    assert isinstance(found, Join)


@pytest.mark.parametrize(
    ("nodes", "reason"),
    [
        ((A, B, "does not answer"), "c does not answer"),
        ((A, B, replace(C, nodes=tuple("abcd"))), "c has another list of nodes, which adds d"),
        ((A, B, member(C, nodes=tuple("bcd"))), "which adds d and lacks a"),
        ((A, B, member(C, token="")), "keys are being replaced"),
        ((A, member(B), member(C, "2")), "different stores (1 on b; 2 on c)"),
        ((standalone(A), B, standalone(C, "2")), "different stores"),
        ((standalone(A), B, member(C, "2")), "different stores"),
        ((standalone(A), B, member(C)), "a copy of another one's standalone store"),
        ((A, B, replace(C, state=State.JOINING, cluster_id="1")), "restore-keys"),
    ],
)
def test_a_node_says_why_it_waits(nodes, reason):
    assert reason in step(*nodes).reasons[0]


@pytest.mark.parametrize(
    ("devices", "shape"),
    [
        ([3], "=3"),
        ([4], "2+2"),
        ([8] * 3, "=3"),
        ([1] * 4, "2+2"),
        ([4] * 5, "2+2"),
        ([1] * 6, "4+2"),
    ],
)
def test_the_default_policy_needs_no_second_fragment_on_a_node(devices, shape):
    assert shape in default_policies(devices)[-1]


def test_a_removed_node_or_a_second_cluster_does_not_start():
    own = member(A, members=("a", "b"), epoch=5)
    assert "was removed" in find_exclusion(own, [member(B, members=("b",), epoch=9)], "")
    assert not find_exclusion(own, [member(B, members=("b",), epoch=4), C], "")
    assert not find_exclusion(own, [member(B, members=("b", "old"), epoch=9)], "old")
    second = member(B, "2", members=("b",))
    assert "hold another store" in find_exclusion(second, [own], "")
    assert not find_exclusion(own, [second], "")
