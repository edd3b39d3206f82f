"""The patches of `storage.simulation.planted` that delete on outdated evidence."""

from __future__ import annotations

from contextlib import suppress
from contextvars import ContextVar
from typing import Any

import storage.proxy.objects.policy_migration
import storage.reaper.reaper
from storage.fleet.container_mover import ContainerMover
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError
from storage.model.listing import Query
from storage.model.trash import inferred
from storage.proxy.store import Store
from storage.simulation.patches import Patch, Real

_is_clearing = ContextVar("is_clearing", default=False)


async def _clear_unconfirmed(real: Real, *arguments: Any) -> None:
    token = _is_clearing.set(True)
    try:
        await real(*arguments)
    finally:
        _is_clearing.reset(token)


async def _reap_unconfirmed(
    real: Real, store: Store, account: object, container: ContainerRecord
) -> Any:
    for entry in await store.list_objects(container, Query()):
        with suppress(ObjectMissingError):
            await store.delete_object(container, entry.name, marked=inferred(None))
    return await real(store, account, container)


OVERTAKEN_MOVER = (
    Patch(ContainerMover, "_clear", _clear_unconfirmed),
    Patch(
        storage.proxy.objects.policy_migration,
        "is_same_stage",
        lambda real, *records: _is_clearing.get() or real(*records),
    ),
)
HASTY_REAPER = (Patch(storage.reaper.reaper, "_reap_container", _reap_unconfirmed),)
