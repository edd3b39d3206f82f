"""Storage policies: what describes one, what contradicts, and the file."""

from __future__ import annotations

from pathlib import Path

import pytest

from atoll.world.simulated import MemoryDisk
from storage.model.policies import (
    FILE_NAME,
    Kind,
    Policies,
    PolicyError,
    first_policies,
    parse_policy,
    read_policies,
    write_policies,
)

RINGS = Path("/rings")


def test_what_describes_a_policy() -> None:
    plain = parse_policy("3")
    assert (plain.name, plain.kind, plain.copies, plain.width) == (
        "Policy-0",
        Kind.REPLICATED,
        3,
        3,
    )
    assert parse_policy("replicated:3") == plain
    cold = parse_policy("cold=ec:4+2,class=GLACIER,class=COLD", 1)
    assert (cold.name, cold.data_count, cold.parity_count, cold.width) == ("cold", 4, 2, 6)
    assert cold.storage_classes == ("GLACIER", "COLD")
    assert (cold.shape, cold.ring_name) == ("ec:4+2", "objects-1")


@pytest.mark.parametrize(
    ("shape", "voters", "acknowledged"),
    [("ec:4+2", 3, 5), ("ec:8+3", 5, 10), ("ec:1+1", 2, 2), ("ec:10+4", 5, 12), ("3", 3, 2)],
)
def test_who_votes_and_what_is_enough(shape: str, voters: int, acknowledged: int) -> None:
    policy = parse_policy(shape)
    assert policy.voter_count == voters
    assert policy.acknowledged_min == acknowledged


@pytest.mark.parametrize(
    "text",
    ["", "ec:4", "ec:0+2", "ec:4+0", "ec:60+5", "0", "65", "a b=3", "x=3,fast", "x=3,class=low"],
)
def test_what_is_no_policy(text: str) -> None:
    with pytest.raises(PolicyError):
        parse_policy(text)


def test_the_first_one_is_the_default_unless_another_says_so() -> None:
    assert first_policies(["ec:4+2", "3"]).default.number == 0
    assert first_policies(["ec:4+2", "3,default"]).default.number == 1
    legacy = first_policies([], copies=2)
    assert (legacy.default.name, legacy.default.copies) == ("Policy-0", 2)


@pytest.mark.parametrize(
    "texts",
    [["a=3", "A=2"], ["a=3,default", "b=3,default"], ["a=3,class=X", "b=3,class=X"]],
)
def test_policies_that_contradict_each_other(texts: list[str]) -> None:
    with pytest.raises(PolicyError):
        first_policies(texts)


def test_a_living_cluster_gets_another_policy_and_closes_one() -> None:
    policies = first_policies(["a=3", "b=2"]).adding(parse_policy("cold=ec:4+2"))
    assert (policies.version, policies.ring_names) == (2, ("objects-0", "objects-1", "objects-2"))
    found = policies.find("COLD")
    assert found is not None
    assert found.number == 2
    closed = policies.deprecating("b")
    assert closed[1].is_deprecated
    with pytest.raises(PolicyError):
        closed.deprecating("a")
    with pytest.raises(PolicyError):
        closed.deprecating("none")
    assert policies.adding(parse_policy("new=3,default")).default.number == 3


def test_the_file_is_read_as_it_was_written_and_refused_when_damaged() -> None:
    disk = MemoryDisk()
    disk.make_folder(RINGS)
    assert read_policies(disk, RINGS) is None
    policies = first_policies(["gold=3", "cold=ec:4+2,class=COLD"])
    write_policies(disk, RINGS, policies)
    assert read_policies(disk, RINGS) == policies
    data = policies.dump()
    for damaged in (data[:-30], data.replace(b"gold", b"bold"), b"{}", b"[]"):
        disk.replace(RINGS / FILE_NAME, damaged)
        with pytest.raises(PolicyError, match=FILE_NAME):
            read_policies(disk, RINGS)
    with pytest.raises(PolicyError):
        Policies.load(b"")
