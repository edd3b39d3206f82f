"""Models of the things that clients use; they define which answers are correct. Pure functions.

Given a state and an operation, a model returns the state after it, or `IMPOSSIBLE` if the result is
wrong; see `storage.simulation.linearizability`.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, replace

from storage.simulation.linearizability import IMPOSSIBLE, UNKNOWN, Operation

MARK = "mark "


@dataclass(frozen=True, slots=True)
class Value:
    """The contents of an object.

    Attributes:
        payload: name of its payload.
        note: one entry of its metadata.
    """

    payload: str
    note: str

    def __str__(self) -> str:
        return f"{self.payload} ({self.note})"


@dataclass(frozen=True, slots=True)
class Swap:
    """A conditional write: the object must still be what its writer believes.

    Attributes:
        expected: name of the payload that must be there (If-Match); None for any.
        value: the new contents; None for a deletion.
    """

    expected: str | None
    value: Value | None

    def __str__(self) -> str:
        return f"{self.expected} -> {self.value}"


_UNSEEN = Value("unseen", "")
REFUSED = "refused"
NO_CONTAINER = "no container"
NOT_EMPTY = "not empty"
_READS = frozenset(("read", "look"))
_NOTHING_DONE = frozenset((REFUSED, NO_CONTAINER, NOT_EMPTY, None))


def is_pure(operation: Operation) -> bool:
    """Tell whether an answered operation certainly changed nothing: a read, or one refused."""
    return operation.kind in _READS or operation.result in _NOTHING_DONE


def object_model(state: Value | None, operation: Operation) -> Hashable:
    """The model of an object's name, a register: read, put, delete, and conditional writes.

    "create" is a put that requires that there is no object (If-None-Match: *). "swap" is a put or a
    deletion that requires a certain payload (If-Match). Both answer "done" or `REFUSED`. "amend"
    changes the note. "amend" and "delete" answer with the payload that they found, or None.
    "discard" is a deletion that answers "done", or None if it certainly found nothing.
    """
    held = None if state is None else state.payload
    kind, argument, result = operation.kind, operation.argument, operation.result
    is_known = result != UNKNOWN
    if kind == "read":
        return state if result == state else IMPOSSIBLE
    if kind == "put":
        after: Hashable = argument
    elif kind in ("create", "swap"):
        met = state is None if kind == "create" else state is not None and _meets(held, argument)
        if is_known and (result == REFUSED) is met:
            return IMPOSSIBLE
        value = argument if kind == "create" else argument.value
        after = value if met else state
    elif kind == "amend":
        if is_known and result != held:
            return IMPOSSIBLE
        after = None if state is None else Value(state.payload, argument)
    elif kind == "discard":
        after = IMPOSSIBLE if result is None and state is not None else None
    else:
        after = IMPOSSIBLE if is_known and result != held else None
    return after


def _meets(held: str | None, swap: Swap) -> bool:
    return swap.expected in (None, held)


def merge_unseen(operations: Sequence[Operation]) -> list[Operation]:
    """Give the same name to all payloads that appear in no operation but their own writes.

    No answer can tell these payloads apart. With fewer names there are fewer orders to try.

    Args:
        operations: operations for the object model.
    """
    named = {name for one in operations for name in _names_in(one)}

    def merged(value: Value | None) -> Value | None:
        return value if value is None or value.payload in named else _UNSEEN

    found = []
    for one in operations:
        argument = one.argument
        if isinstance(argument, Value):
            one = replace(one, argument=merged(argument))
        elif isinstance(argument, Swap):
            one = replace(one, argument=replace(argument, value=merged(argument.value)))
        found.append(one)
    return found


def _names_in(operation: Operation) -> Iterator[str]:
    """Yield the payloads that an operation found, or expected to find."""
    result, argument = operation.result, operation.argument
    if isinstance(result, Value | str):
        yield result.payload if isinstance(result, Value) else result
    if isinstance(argument, Swap) and argument.expected is not None:
        yield argument.expected


def find_unwritten(operations: Sequence[Operation]) -> str | None:
    """Return a payload that was found before anybody began to write it, or None.

    No order can explain this, but in a long history the checker may give up before it finds out.

    Args:
        operations: operations for the object model.
    """
    written: dict[str, int] = {}
    for one in operations:
        value = one.argument.value if isinstance(one.argument, Swap) else one.argument
        if isinstance(value, Value):
            since = written.get(value.payload, one.started)
            written[value.payload] = min(since, one.started)
    for one in operations:
        if one.ended is None or one.kind not in ("read", "amend", "delete"):
            continue
        found = one.result.payload if isinstance(one.result, Value) else one.result
        if found is not None and written.get(found, one.ended) >= one.ended:
            return str(found)
    return None


def container_model(state: tuple[bool, str | None, bool], operation: Operation) -> Hashable:
    """The model of a container with one object: make, drop, put, delete and read.

    Only a listed object prevents the container's deletion. A write can be read before it is listed,
    so only its acknowledgement shows that it is.
    """
    is_alive, held, is_listed = state
    kind, result = operation.kind, operation.result
    is_known = result != UNKNOWN
    if kind == "make":
        return True, held, is_listed
    if not is_alive:
        return state if not is_known or result == NO_CONTAINER else IMPOSSIBLE
    if result == NO_CONTAINER:
        return IMPOSSIBLE
    if kind == "drop":
        if result == NOT_EMPTY:
            return state  # a replica may have a row that comes from a write with unknown outcome
        if is_listed:
            return IMPOSSIBLE if is_known else state
        return False, None, False
    if kind == "put":
        return True, operation.argument.payload, is_listed or is_known
    if kind == "delete":  # the payload that was deleted, or None
        return IMPOSSIBLE if is_known and result != held else (True, None, False)
    return state if result == held else IMPOSSIBLE


def versions_model(state: tuple[str, ...], operation: Operation) -> Hashable:
    """The model of one name's versions, newest last: add, mark, drop, look, read the current one.

    A version is represented by its payload's name; a delete marker by a name that begins with
    `MARK`.
    """
    kind, argument, result = operation.kind, operation.argument, operation.result
    if kind in ("add", "mark"):
        return (*state, argument.payload if kind == "add" else argument)
    if kind == "read":
        current = state[-1] if state and not state[-1].startswith(MARK) else None
        return state if result == current else IMPOSSIBLE
    is_there = argument in state
    if kind == "look":
        return state if result == ("done" if is_there else "missing") else IMPOSSIBLE
    if result == "missing" and is_there:
        return IMPOSSIBLE
    return tuple(one for one in state if one != argument)  # two concurrent drops may both succeed


def merge_unseen_versions(operations: Sequence[Operation]) -> list[Operation]:
    """Drop versions with unknown outcome that no other operation names, and merge such markers.

    Such a version is never needed to explain an answer. A delete marker may be: it explains why
    nothing was found.

    Args:
        operations: operations for the versions model.
    """
    named = {one.argument for one in operations if one.kind in ("look", "drop")}
    named |= {one.result for one in operations if one.kind == "read"}
    found = []
    for one in operations:
        if one.ended is not None or one.kind not in ("add", "mark"):
            found.append(one)
        elif one.kind == "mark":
            found.append(one if one.argument in named else replace(one, argument=MARK))
        elif one.argument.payload in named:
            found.append(one)
    return found


def may_be_listed(
    operations: Sequence[Operation], shown: str | None, started: int, ended: int
) -> bool:
    """Tell whether a listing may show a payload under a name, or may omit the name (None).

    Listings promise less than reads. A listing shows everything that was acknowledged before it
    began, unless that was certainly replaced by then. It may also show the result of a write in
    progress that is refused in the end: one device may have accepted it in a round of agreement
    that failed.

    Args:
        operations: on the name.
        shown: name of the payload; None if the name is missing from the listing.
        started: when the listing started, in the order of all starts and ends.
        ended: when it ended.
    """
    before = Operation("delete", None, -1, -1, "")
    writes = [before]
    for one in operations:
        was_refused = one.result == REFUSED and one.ended is not None and one.ended < started
        if not was_refused and _leaves(one) is not None:
            writes.append(one)
    done = [one for one in writes if one.ended is not None and one.ended < started]
    for write in writes:
        if _leaves(write) != (shown,) or write.started > ended:
            continue
        if write.ended is None or not any(other.started > write.ended for other in done):
            return True
    return False


def _leaves(operation: Operation) -> tuple[str | None] | None:
    """Return the payload that an operation leaves under its name, if it is not refused.

    None if it changes nothing.
    """
    argument = operation.argument
    if operation.kind == "swap":
        return (None if argument.value is None else argument.value.payload,)
    if operation.kind in ("put", "create"):
        return (argument.payload,)
    if operation.kind in ("delete", "discard") and operation.result is not None:
        return (None,)
    return None
