"""Remembers every answer that clients got, and looks for contradictions.

During the run it only records answers. After the run, when all machines are up and no faults
happen, it reads everything and compares:

- histories with the model;
- payloads with the bytes that were written;
- listings and counters with the objects;
- what each device holds with its own counters, digests and files;
- the replicas with each other.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable, Hashable, Sequence
from dataclasses import replace
from functools import lru_cache

from blake3 import blake3

from storage.simulation.linearizability import UNKNOWN, Model, Operation, Verdict, judge
from storage.simulation.models import (
    REFUSED,
    Swap,
    Value,
    container_model,
    find_unwritten,
    is_pure,
    may_be_listed,
    merge_unseen,
    merge_unseen_versions,
    object_model,
    versions_model,
)

Name = tuple[str, str]
SPARE = "spare"
VERSIONED = "versioned"
EMPTY = "empty-0"


class ViolationError(Exception):
    """The store broke a promise; the message says which."""


@lru_cache(maxsize=64)
def payload_bytes(payload: str) -> bytes:
    """Return the bytes for a payload's name ("id-size"); different names have different bytes."""
    size = int(payload.rpartition("-")[2])
    return blake3(payload.encode()).digest(length=size)


def etag_of(payload: str) -> str:
    """Return the etag of a payload."""
    return hashlib.md5(payload_bytes(payload), usedforsecurity=False).hexdigest()


class Checker:
    """The combined memory of all clients.

    Attributes:
        undecided: how many histories were too long for a verdict.
    """

    def __init__(self) -> None:
        self._moment = 0
        self._histories: dict[Name, list[Operation]] = defaultdict(list)
        self._refused: dict[Name, list[Operation]] = defaultdict(list)
        self._etags: dict[str, str] = {}
        self._listings: list[tuple[str, int, int, dict[str, str]]] = []
        self._versions: dict[bytes, tuple[Name, str]] = {}
        self.undecided = 0

    @property
    def names(self) -> list[Name]:
        """All (container, name) pairs with operations."""
        return sorted(self._histories)

    def moment(self) -> int:
        """Return the next number in the order of all starts and ends."""
        self._moment += 1
        return self._moment

    def begin(self, name: Name, kind: str, argument: Value | Swap | str | None = None) -> Operation:
        """Record the start of an operation."""
        operation = Operation(kind, argument, self.moment())
        self._histories[name].append(operation)
        value = argument.value if isinstance(argument, Swap) else argument
        if isinstance(value, Value):
            self._etags[etag_of(value.payload)] = value.payload
        return operation

    def end(self, operation: Operation, result: Value | str | None) -> None:
        """Record the answer to an operation."""
        operation.ended, operation.result = self.moment(), result

    def forget(self, name: Name, operation: Operation) -> None:
        """Record that an operation certainly changed nothing, or gave no information.

        Only listings still take it into account, because they may show a write while it runs.
        """
        self._histories[name].remove(operation)
        self._refused[name].append(replace(operation, ended=self._moment, result=REFUSED))

    def payload_of(self, etag: str) -> str:
        """Return the payload with an etag.

        Raises:
            ViolationError: no client ever wrote it.
        """
        if etag not in self._etags:
            raise ViolationError(f"nobody wrote a payload with the etag {etag}")
        return self._etags[etag]

    def check_bytes(self, payload: str, start: int, data: bytes) -> None:
        """Compare bytes that were read with the bytes that were written.

        Raises:
            ViolationError: they differ.
        """
        if data != payload_bytes(payload)[start : start + len(data)]:
            raise ViolationError(f"wrong bytes of {payload} at {start}")

    def listed(self, container: str, started: int, etags: dict[str, str]) -> None:
        """Record a whole listing: etags by name."""
        payloads = {name: self.payload_of(etag) for name, etag in etags.items()}
        self._listings.append((container, started, self.moment(), payloads))

    def keep_version(self, name: Name, label: str, version: bytes) -> None:
        """Record the id of the version that a payload or a delete marker became."""
        self._versions[version] = (name, label)

    def versions(self, name: Name) -> dict[bytes, str]:
        """Return the known versions of a name: what each id stands for."""
        return {one: label for one, (owner, label) in self._versions.items() if owner == name}

    def check_versions_listed(self, started: int, listed: dict[Name, set[bytes]]) -> None:
        """Check a whole listing: it has all versions that certainly exist, and none that cannot.

        Args:
            started: when the listing started, in the order of all starts and ends.
            listed: version ids by name.

        Raises:
            ViolationError: a version is missing, or should not be there.
        """
        for version, (name, label) in self._versions.items():
            operations = [one for one in self._histories[name] if _label(one) == label]
            drops = [one for one in operations if one.kind == "drop" and one.result != "missing"]
            added = [one for one in operations if one.kind in ("add", "mark")]
            is_shown = version in listed.get(name, set())
            was_added = any(one.ended is not None and one.ended < started for one in added)
            was_dropped = any(one.ended is not None and one.ended < started for one in drops)
            if (is_shown and was_dropped) or (not is_shown and was_added and not drops):
                raise ViolationError(
                    f"a listing since {started} shows {label}: {is_shown}; "
                    + _show(name, self._histories[name])
                )

    def check_histories(self) -> None:
        """Look, for each history, for an order of operations that explains all answers.

        Raises:
            ViolationError: there is none.
        """
        for name, operations in self._histories.items():
            initial, model, simplified = _MODELS.get(name[0], (None, object_model, merge_unseen))
            if model is object_model and (unexplained := find_unwritten(operations)):
                raise ViolationError(f"nobody wrote {unexplained}: {_show(name, operations)}")
            verdict = judge(
                simplified(operations),
                initial,
                model,
                is_pure=is_pure,
                is_register=model is object_model,
            )
            if verdict is Verdict.CONTRADICTED:
                raise ViolationError(f"no order explains {_show(name, operations)}")
            self.undecided += verdict is Verdict.UNDECIDED
        for container, started, ended, shown in self._listings:
            for name, history in self._histories.items():
                found, operations = shown.get(name[1]), history + self._refused[name]
                if name[0] == container and not may_be_listed(operations, found, started, ended):
                    raise ViolationError(
                        f"a listing from {started} to {ended} shows {found} as {name[1][:9]}: "
                        + _show(name, operations)
                    )

    def unknown_outcomes(self) -> int:
        """Return how many operations never got an answer."""
        return sum(one.result == UNKNOWN for history in self._histories.values() for one in history)


def _label(operation: Operation) -> str | None:
    argument = operation.argument
    return argument.payload if isinstance(argument, Value) else argument


_Simplify = Callable[[Sequence[Operation]], Sequence[Operation]]
_MODELS: dict[str, tuple[Hashable, Model, _Simplify]] = {
    SPARE: ((False, None, False), container_model, list),
    VERSIONED: ((), versions_model, merge_unseen_versions),
}
"""The models of special containers; all others hold plain objects."""


def _show(name: Name, operations: list[Operation]) -> str:
    lines = [
        f"  {one.started}-{one.ended} {one.kind} {one.argument or ''}: {one.result}"
        for one in operations
    ]
    return "\n".join([f"what happened to {name[0]}/{name[1][:9]}:", *lines])
