"""The interface through which the engine serves containers that are being imported.

The engine calls it only for those; `storage.importer.fall_through` implements it.
`storage.proxy.engine.Engine` describes the methods of the same names.
"""

# ruff: noqa: D102 - `Engine` describes the methods

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from storage.model.container import ContainerRecord
from storage.model.listing import Entry, Query
from storage.model.object import ObjectRecord
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.proxy.engine import Condition, Deletion, OpenedPayload, Versioning


class Imports(Protocol):
    """Merges containers with their sources. A record from a source has a `changed` of zero."""

    async def find(
        self, container: ContainerRecord, name: str, version: bytes | None
    ) -> ObjectRecord | None:
        """Return a version, by default the current one, even if it is a delete marker."""

    def open(self, container: ContainerRecord, record: ObjectRecord) -> OpenedPayload:
        """Open the payload of a record from the source."""

    async def list_objects(self, container: ContainerRecord, query: Query) -> list[Entry]: ...

    async def list_versions(
        self, container: ContainerRecord, query: VersionQuery
    ) -> list[VersionEntry]: ...

    async def fetch(
        self,
        container: ContainerRecord,
        name: str,
        version: bytes | None = None,
        condition: Condition | None = None,
    ) -> None:
        """Copy a version here now, because a write depends on it; unless the condition raises."""

    async def delete_object(
        self,
        container: ContainerRecord,
        name: str,
        condition: Condition | None,
        versioned: Versioning,
        marked: Mapping[str, str] | None,
    ) -> Deletion: ...

    async def delete_version(
        self,
        container: ContainerRecord,
        name: str,
        version: bytes,
        condition: Condition | None,
        bypass_governance: bool,
        marked: Mapping[str, str] | None,
    ) -> ObjectRecord: ...

    async def record_deletion(self, container: ContainerRecord, name: str, version: bytes) -> None:
        """Make sure that a version is never imported again."""

    async def aclose(self) -> None:
        """Close the connections to the sources."""
