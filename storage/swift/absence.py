"""Names that have versions but no current object, which Swift allows.

The store represents this by a delete marker with the id `null`, as S3 does when versioning is
suspended. The Swift door writes such a marker when its clients expect the object to be gone. It
never lists these markers, and removes one when the name has no other versions left.
"""

from __future__ import annotations

from contextlib import suppress

from storage.model.container import ContainerRecord
from storage.model.errors import LockedError, PreconditionFailedError, VersionMissingError
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.proxy.engine import Engine, Versioning, if_unchanged
from storage.swift.restored import has_own_data, restored


def is_unlisted(entry: VersionEntry) -> bool:
    """Tell whether an entry is a delete marker of this kind, or the copy of a restored version."""
    if entry.version != NULL_VERSION or entry.row is None:
        return False
    return entry.is_delete_marker or restored(entry.row.extra) is not None


async def hide(
    engine: Engine, container: ContainerRecord, name: str, removed: ObjectRecord
) -> None:
    """Leave a name without a current object, but with its versions, unless one is newer.

    A null version with data must be kept. In that case the marker is an ordinary one, which is
    listed.

    Args:
        engine: the store.
        removed: the deleted version. Neither it, nor its copy, nor an older version may become
            current. Its copy is deleted.
    """

    def judge(current: ObjectRecord | None, /) -> None:
        is_copy = current is not None and restored(current.system) == removed.write_id
        if current is None or (current.created > removed.created and not is_copy):
            raise PreconditionFailedError("there is nothing to hide")

    null = await engine.object(container, name, NULL_VERSION)
    copy = null if null is not None and restored(null.system) == removed.write_id else None
    keeps_null = copy is None and await has_own_data(engine, container, null)
    versioned = Versioning.ENABLED if keeps_null else Versioning.SUSPENDED
    with suppress(PreconditionFailedError):
        try:
            await engine.delete_object(container, name, judge, versioned=versioned)
        except LockedError:  # the copy was locked after it was made
            await engine.delete_object(container, name, judge, versioned=Versioning.ENABLED)
        return
    if copy is not None:  # it would be listed, now that its original is gone
        with suppress(VersionMissingError, PreconditionFailedError, LockedError):
            await engine.delete_version(container, name, NULL_VERSION, if_unchanged(copy.write_id))


async def tidy(
    engine: Engine, container: ContainerRecord, name: str, marked: dict[str, str] | None = None
) -> None:
    """Remove the marker of a name that has no other versions.

    Args:
        marked: system metadata that the marker must have, and that its tombstone keeps.
    """

    def judge(held: ObjectRecord | None, /) -> None:
        if held is None or held.is_data or not (marked or {}).items() <= held.system.items():
            raise PreconditionFailedError("it is written again")

    found = await engine.list_versions(container, VersionQuery(2, prefix=name))
    if [entry.name for entry in found].count(name) == 1 and is_unlisted(found[0]):
        with suppress(VersionMissingError, PreconditionFailedError):
            await engine.delete_version(container, name, NULL_VERSION, judge, marked=marked)
