"""Keeps a copy of an object onto itself from undoing a write that happens during the copy."""

from __future__ import annotations

from collections.abc import Iterable

from storage.model.container import VERSIONING, ContainerRecord
from storage.model.errors import PreconditionFailedError
from storage.model.lineage import revision_of
from storage.model.object import ObjectRecord
from storage.proxy.engine import Condition


class StaleCopyError(PreconditionFailedError):
    """The object has changed since the copy read it. Nothing was stored; read it again."""


def guard_self_copy(
    container: ContainerRecord,
    name: str,
    read: Iterable[ObjectRecord],
    condition: Condition | None,
    *,
    is_null_version: bool = False,
) -> Condition | None:
    """Add to the condition of a copy that its destination is unchanged, if the copy has read it.

    An object that is not imported yet has no revision. The conditional write imports it and raises
    StaleCopyError, so the next attempt reads the stored object.

    Args:
        container: the container of the destination.
        name: the name of the destination.
        read: the current records that the copy was made from, such as a symlink and its target.
        condition: the client's condition on the destination, which is checked first.
        is_null_version: whether the copy names the null version instead. Other versions may hide
            that one, but a write that replaces it also makes it current.
    """
    original = next((one for one in read if is_at(one, container, name)), None)
    if original is None:
        return condition
    revision = revision_of(original)

    def check(current: ObjectRecord | None, /) -> None:
        if condition is not None:
            condition(current)
        is_hidden = VERSIONING in container.metadata and (current is None or not current.is_null)
        if is_null_version and is_hidden:
            return
        if current is None or revision_of(current) != revision:
            raise StaleCopyError(name)

    return check


def is_at(record: ObjectRecord, container: ContainerRecord, name: str) -> bool:
    """Tell whether a record belongs to this name in this container."""
    return record.container_id == container.id and record.name == name
