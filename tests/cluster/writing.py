"""Clients that write through several nodes of a cluster, and what must be true of it afterwards."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from tests.cloud.journal import Writer
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster.running_cluster import COLD

PATIENCE_S = 120
HICCUP_S_MAX = 15.0
"""Half of what a node may take for a write: whoever waits for one that is gone takes longer."""


@dataclass
class Writing:
    """Writers under way.

    Attributes:
        writers: each has a container's share of names for itself.
        containers: a replicated one, and an erasure coded one.
    """

    writers: list[Writer]
    containers: tuple[str, str]

    def go_on(self, count: int = 10) -> None:
        """Wait until each writer had so many more writes acknowledged."""
        goals = [writer.journal.acknowledged + count for writer in self.writers]
        wait_for(lambda: self._have(goals), PATIENCE_S)

    def _have(self, goals: Sequence[int]) -> bool:
        pairs = zip(self.writers, goals, strict=True)
        return all(writer.journal.acknowledged >= goal for writer, goal in pairs)

    @property
    def longest_s(self) -> float:
        """The longest that a writer waited for an answer."""
        return max(writer.longest_s for writer in self.writers)

    def check(self, node: RunningCloud) -> None:
        """See through one node that all is as the writers were told, listings and counters too."""
        with SwiftClient(node) as client:
            for container in self.containers:
                writers = [one for one in self.writers if one.container == container]
                _check(client, container, writers)


def _check(client: SwiftClient, container: str, writers: Sequence[Writer]) -> None:
    for writer in writers:
        for name in writer.journal.possible:
            writer.journal.observe(name, client.get(f"/{container}/{name}"))
    assert [one for writer in writers for one in writer.journal.violations] == []
    journals = [writer.journal for writer in writers]
    listed = _listed(client, container)
    assert listed.keys() <= {name for journal in journals for name in journal.possible}
    wrong = _mislisted(listed, [journal.listable for journal in journals])
    assert not wrong, wrong

    # If a writer died, its record may be read before the keeper has added its row.
    def has_caught_up() -> bool:
        nonlocal listed
        listed = _listed(client, container)
        return not _mislisted(listed, [journal.possible for journal in journals])

    with suppress(AssertionError):
        wait_for(has_caught_up, PATIENCE_S)
    wrong = _mislisted(listed, [journal.possible for journal in journals])
    assert not wrong, wrong
    counters = client.head(f"/{container}").headers
    assert int(counters["x-container-object-count"]) == len(listed)
    assert int(counters["x-container-bytes-used"]) == sum(listed.values())


def _listed(client: SwiftClient, container: str) -> dict[str, int]:
    return {row["name"]: row["bytes"] for row in client.listing(f"/{container}")}


def _mislisted(listed: dict[str, int], allowed: Sequence[dict]) -> list[str]:
    return [
        f"{name}: {listed.get(name)}, not {states}"
        for of_writer in allowed
        for name, states in of_writer.items()
        if listed.get(name) not in [state and state.size_bytes for state in states]
    ]


@contextmanager
def writing(nodes: Sequence[RunningCloud], stem: str) -> Iterator[Writing]:
    """Have clients write through nodes, to containers of both policies, while the block runs."""
    login = log_in(nodes[0])
    containers = f"{stem}-copied", f"{stem}-coded"
    with SwiftClient(nodes[0], login) as client:
        assert client.put(f"/{containers[0]}").status == 201
        assert client.put(f"/{containers[1]}", X_Storage_Policy=COLD).status == 201
    writers = [
        Writer(node, login, containers[number % 2], number)
        for number, node in enumerate((*nodes, nodes[0]))
    ]
    for writer in writers:
        writer.start()
    under_way = Writing(writers, containers)
    try:
        under_way.go_on()
        yield under_way
        under_way.go_on()
    finally:
        for writer in writers:
            writer.stop()
