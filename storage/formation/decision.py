"""Decides whether a node creates the cluster, joins it, or waits. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple


class State(StrEnum):
    """What a node's disks hold."""

    EMPTY = "empty"
    STANDALONE = "standalone"
    """A store of one node, from before it got the list."""
    JOINING = "joining"
    """The node is joining, or it has lost its data folder but not all devices."""
    MEMBER = "member"


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """What a node says about itself.

    Attributes:
        nodes: its list.
        nonce, founders: see `FormationRecord`.
        listen: the address of its S3 API.
        devices: the class, file system and size in bytes of each device that it would get.
        token: a member's join token; empty while the cluster's keys are being rotated.
        members, epoch: those of a member's rings.
    """

    address: str
    nodes: tuple[str, ...]
    state: State
    cluster_id: str = ""
    nonce: str = ""
    listen: str = ""
    devices: tuple[tuple[str, str, int], ...] = ()
    token: str = field(default="", repr=False, compare=False)
    founders: Mapping[str, str] = field(default_factory=dict)
    members: tuple[str, ...] = ()
    epoch: int = 0


Answers = Mapping[str, Status | str]
"""The status of each other node, or the reason why there is none, such as "does not answer"."""


class Create(NamedTuple):
    """Create the cluster for these nodes, of which this one is the first."""

    nodes: Sequence[Status]


class Join(NamedTuple):
    """Join through one of these members."""

    members: Sequence[Status]


class Wait(NamedTuple):
    """Ask again."""

    reasons: Sequence[str] = ()


def decide(own: Status, answers: Answers, previous: Answers) -> Create | Join | Wait:
    """Return the next step of a node that is not a member, given two rounds of answers.

    A cluster is created only if all other nodes were empty at one moment. One round does not prove
    that: a node could answer, and then join through a member that is emptied before its own answer.
    """
    others = [one for one in answers.values() if isinstance(one, Status)]
    if conflict := find_conflict([own, *others]):
        return Wait([conflict])
    members = [one for one in others if one.token and _are_nested(own.nodes, one.nodes)]
    if members and own.state is not State.STANDALONE:
        return Join(members)
    if problems := find_problems(own.nodes, answers):
        return Wait(problems)
    nodes = sorted([own, *others], key=lambda one: (one.state is State.EMPTY, one.address))
    used = [one for one in nodes if one.state is not State.EMPTY]
    if used and [one.state for one in used] != [State.STANDALONE]:
        # A node that is creating the cluster looks like this for one round.
        return Wait([_explain_used(used)] if answers == previous else ())
    if nodes[0] is not own:
        return Wait([f"{nodes[0].address} has yet to create the cluster"])
    return Create(nodes) if answers == previous else Wait()


def find_conflict(nodes: Sequence[Status]) -> str:
    """Return a message if the nodes have data of several clusters, and otherwise ""."""
    clusters: dict[str, list[str]] = defaultdict(list)
    for node in nodes:
        if node.cluster_id:
            clusters[node.cluster_id].append(node.address)
    if len(clusters) < 2:
        return ""
    owners = "; ".join(f"{one[:8]} on {', '.join(at)}" for one, at in sorted(clusters.items()))
    return (
        f"the nodes have data of different stores ({owners}), which cannot be merged; correct the "
        "list, or give the nodes of all but one store new disks"
    )


def find_exclusion(own: Status, others: Sequence[Status], former_address: str) -> str:
    """Return why a node that has rings must not start, or ""."""
    for node in (own, *others):
        has_this_node = not {own.address, former_address}.isdisjoint(node.members)
        if node.cluster_id != own.cluster_id:
            if has_this_node and node.address not in own.members:
                return (
                    f"this node belongs to the cluster of {node.address}, but its disks hold "
                    "another store; give it its own disks, or new ones"
                )
        elif node.members and node.epoch >= own.epoch and not has_this_node:
            return "this node was removed from the cluster; to join again, it needs empty disks"
    return ""


def find_problems(nodes: Sequence[str], answers: Answers) -> list[str]:
    """Return a message for each node that gave no status, or that has another list."""
    problems = []
    for address, answer in sorted(answers.items()):
        if not isinstance(answer, Status):
            problems.append(f"{address} {answer}")
        elif (theirs := set(answer.nodes)) != (ours := set(nodes)):
            parts = {"adds": theirs - ours, "lacks": ours - theirs}
            texts = [f"{verb} {', '.join(sorted(some))}" for verb, some in parts.items() if some]
            problems.append(f"{address} has another list of nodes, which {' and '.join(texts)}")
    return problems


def _are_nested(first: Sequence[str], second: Sequence[str]) -> bool:
    """Return whether one list extends the other, as while nodes restart with a longer one."""
    return len({*first, *second}) == max(len(first), len(second))


def _explain_used(used: Sequence[Status]) -> str:
    names, states = ", ".join(one.address for one in used), {one.state for one in used}
    if State.STANDALONE in states:
        return f"one of {names} has a copy of another one's standalone store; give it new disks"
    if State.MEMBER in states:
        return (
            "the cluster's keys are being replaced; if atoll cluster rotate-keys has failed, "
            "repeat it with --without and this node's name"
        )
    return (
        f"the cluster exists, according to {names}, but no node has its keys and rings; mount a "
        "node's data folder, or run atoll cluster restore-keys"
    )


def default_policies(devices: Sequence[int]) -> tuple[str, ...]:
    """Return the storage policies of a new cluster, given the number of devices of each node.

    Erasure coding needs a node for each fragment, or writes would stop when one node fails. Policy
    0 has the cluster's own records. It keeps copies, so that a single survivor can be recovered.
    """
    domains = len(devices) if len(devices) > 1 else devices[0]
    if domains < 4:
        return ("copies=3",)
    return "copies=3", f"erasure=ec:{2 if domains < 6 else 4}+2,default"
