"""The system's own containers, which are created on first use."""

from __future__ import annotations

from contextlib import suppress

from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    OutcomeUnknownError,
    PreconditionFailedError,
    StoreError,
    UnavailableError,
)
from storage.model.listing import Query
from storage.proxy.engine import Engine, if_unchanged

_PAGE = 256


async def ensure_container(
    engine: Engine, account: str, container: str, policy: int = 0
) -> ContainerRecord:
    """Return one of the system's containers; create it on first use.

    Raises:
        UnavailableError: the container vanished right after it was created.
    """
    found = await engine.container(account, container)
    if found is None:
        await engine.create_container(account, container, {}, policy)
        found = await engine.container(account, container)
    if found is None:
        raise UnavailableError(f"{container!r} of {account!r} vanished")
    return found


async def delete_if_unchanged(
    engine: Engine, container: ContainerRecord, name: str, write_id: bytes
) -> None:
    """Try to delete a write that nothing refers to any more, but never one that replaced it."""
    with suppress(
        ContainerMissingError, ObjectMissingError, OutcomeUnknownError, PreconditionFailedError
    ):
        await engine.delete_object(container, name, if_unchanged(write_id))


async def delete_prefix(engine: Engine, container: ContainerRecord, prefix: str) -> None:
    """Delete the objects whose names begin with a prefix. On cancel: some are deleted."""
    query = Query(_PAGE, prefix=prefix)
    while page := await engine.list_objects(container, query):
        for result in await engine.delete_objects(container, [entry.name for entry in page]):
            if isinstance(result, StoreError) and not isinstance(result, ObjectMissingError):
                raise result
        query = query._replace(marker=page[-1].name)
