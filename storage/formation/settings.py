"""The description from which nodes form a cluster."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from atoll.config import setting
from atoll.world.own_address import WILDCARDS
from storage.node.endpoints import NODE_PORT, host_of

ENTRIES_MAX: Final = 1024
SECRET_LENGTH_MIN: Final = 8
_RANGE: Final = re.compile(r"\{([0-9]{1,9})\.\.\.([0-9]{1,9})\}")
_NODE: Final = re.compile(r"([a-z0-9][a-z0-9._-]{0,252}|\[[0-9a-f:]+\])(?::([0-9]{1,5}))?")


def expand(pattern: str) -> list[str]:
    """Return the texts that a pattern such as "node{1...4}" or "d{01...12}" stands for.

    Raises:
        ValueError: a range is malformed, empty or too long.
    """
    start, *parts = _RANGE.split(pattern)
    texts = [start]
    for first, last, rest in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        numbers, width = range(int(first), int(last) + 1), len(first) * first.startswith("0")
        if not 0 < len(texts) * len(numbers) <= ENTRIES_MAX:
            raise ValueError(f"{pattern!r} must stand for 1 to {ENTRIES_MAX} entries")
        texts = [f"{text}{number:0{width}}{rest}" for text in texts for number in numbers]
    if re.search(r"[{}]|\.\.\.", texts[0]):
        raise ValueError(f"{pattern!r} has a malformed range; write it as in {{1...4}}")
    return texts


def parse_nodes(patterns: Iterable[str]) -> tuple[str, ...]:
    """Return the "host:port" of each node, sorted; raises ValueError."""
    addresses = []
    for text in (text for pattern in patterns for text in expand(pattern)):
        match = _NODE.fullmatch(text.lower())
        if not match or match[1] in WILDCARDS or not 0 < int(match[2] or NODE_PORT) < 2**16:
            raise ValueError(f'{text!r} must be the "host" or "host:port" of a node')
        addresses.append(f"{match[1]}:{int(match[2] or NODE_PORT)}")
    _check_entries(addresses)
    return tuple(sorted(addresses))


def short_name(address: str, nodes: Iterable[str]) -> str:
    """Return the name of a node: the first label of its host, if that is unique in the list."""
    label = host_of(address).partition(".")[0]
    is_unique = not any(host_of(one).partition(".")[0] == label for one in {*nodes} - {address})
    if is_unique and label[0].isalpha():
        return label
    return re.sub(r"[][:]+", "-", address.removesuffix(f":{NODE_PORT}")).strip("-")


def _check_entries(entries: Iterable[str]) -> None:
    counts = Counter(entries)
    if len(counts) > ENTRIES_MAX:
        raise ValueError(f"a list has at most {ENTRIES_MAX} entries")
    for entry, count in counts.items():
        if count > 1:
            raise ValueError(f"{entry} is listed twice")


@dataclass(frozen=True, slots=True, kw_only=True)
class FormationSettings:
    """Lets nodes form a cluster by themselves. Give all of them the same list and secret."""

    nodes: tuple[str, ...] = setting(
        (),
        "The host names of all nodes, each with an optional port for the traffic between nodes "
        "(6201). `node{1...4}` stands for four names.",
    )
    secret: str = setting(
        "",
        "Whoever knows it can join, and gets the cluster's keys. By default it is "
        "`provision.secret_key`. Variable: `ATOLL_CLUSTER_SECRET` or `ATOLL_CLUSTER_SECRET_FILE`.",
    )
    disks: tuple[str, ...] = setting(
        (),
        "A folder on each disk of this node. An empty one replaces a missing device at the next "
        "start. By default, the node has `device.count` devices in its data folder.",
    )

    def __post_init__(self) -> None:
        """Check the secret here, because the error for a single setting would show its value."""
        parse_nodes(self.nodes)
        _check_entries(self.disks)
        if self.disks and not self.nodes:
            raise ValueError("formation.disks needs formation.nodes")
        if not all(disk.startswith("/") for disk in self.disks):
            raise ValueError("each of formation.disks must be an absolute path")
        if 0 < len(self.secret) < SECRET_LENGTH_MIN:
            raise ValueError(f"the cluster's secret needs at least {SECRET_LENGTH_MIN} characters")
