"""Remembers the versions that were deleted here, so that an import never brings them back.

Tombstones cannot do that alone: they are reclaimed, and an import may be repeated at any time.
"""

from __future__ import annotations

from storage.model.container import ContainerRecord
from storage.model.listing import Query
from storage.model.reserved import IMPORT_DELETIONS, SYSTEM_ACCOUNT
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import delete_prefix, ensure_container


class DeletionLog:
    """The deleted versions of all containers that belong to an import."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def add(self, container: ContainerRecord, name: str, version: bytes) -> None:
        """Record a deletion. Call this first, or afterwards if the devices may refuse it."""
        log, attributes = await self._log(), Attributes("", {}, {})
        key = _key(container, name, version)
        await self._engine.put_object(log, key, attributes, BytesBody(), size_bytes=0)

    async def has(self, container: ContainerRecord, name: str, version: bytes) -> bool:
        """Tell whether a version was deleted here."""
        key = _key(container, name, version)
        return await self._engine.object(await self._log(), key) is not None

    async def has_any(self, container: ContainerRecord, prefix: str) -> bool:
        """Tell whether any version of a name with a prefix was deleted here."""
        query = Query(limit=1, prefix=f"{container.id.hex()}/{prefix}")
        return bool(await self._engine.list_objects(await self._log(), query))

    async def clear(self, container_id: str) -> None:
        """Forget the deletions of a container; its id is given in hexadecimal."""
        await delete_prefix(self._engine, await self._log(), f"{container_id}/")

    async def _log(self) -> ContainerRecord:
        log = await self._engine.recent_container(SYSTEM_ACCOUNT, IMPORT_DELETIONS)
        return log or await ensure_container(self._engine, SYSTEM_ACCOUNT, IMPORT_DELETIONS)


def _key(container: ContainerRecord, name: str, version: bytes) -> str:
    return f"{container.id.hex()}/{name}\0{version.hex()}"
