"""Lists the object of an earlier write, before a request reports it as stored.

A write that failed may have stored its record without its listing rows, which the keeper adds only
later. Until then the container counts as empty, and can be deleted. So whoever answers a repeated
request because of such a record must first write its rows.
"""

from __future__ import annotations

from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError
from storage.model.object import ObjectRecord
from storage.proxy.engine import Engine


async def list_version(engine: Engine, container: ContainerRecord, record: ObjectRecord) -> None:
    """Return once a version is listed, unless it has been deleted or replaced.

    Raises:
        ContainerMissingError: the container was deleted.
        UnavailableError: too few devices answer.
        OutcomeUnknownError: too few devices accept the rows, as during the container's deletion.
    """
    await engine.ensure_listed(container, record)
    await _require_container(engine, container)


async def list_current(engine: Engine, container: ContainerRecord, name: str) -> None:
    """Do `list_version` with a name's current version, if this store has one."""
    if record := await engine.current_version(container.local, name):
        await engine.ensure_listed(container, record)
    await _require_container(engine, container)


async def _require_container(engine: Engine, container: ContainerRecord) -> None:
    current = await engine.container(container.account, container.name)
    if current is None or current.id != container.id:
        raise ContainerMissingError(container.name)
