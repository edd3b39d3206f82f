"""Deletes the hidden containers of a deleted bucket: uploads, parts, documents and tier objects.

If their names lack the bucket's id, a later bucket of the same name may use them too, and it may be
created between any two steps here. So nothing is deleted unless it was seen *before* a majority
confirmed that no bucket uses the container. What a later bucket finds of an earlier one is
harmless: no record of its own refers to it, and the sweeper removes it.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Final

from atoll.concurrency import gather
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMovingError,
    ContainerNotEmptyError,
)
from storage.model.listing import Query
from storage.model.reserved import (
    bucket_of_hidden,
    bucket_of_payloads,
    hidden_of,
    is_hidden_of,
)
from storage.model.tiers import tiers_of
from storage.proxy.engine import Engine
from storage.proxy.garbage import Collector, EmptyContainer, HiddenObject

_PAGE: Final = 1000


async def find_owner(engine: Engine, account: str, hidden: str) -> ContainerRecord | None:
    """Return the bucket that uses a hidden container, as a majority has it; None if it is gone."""
    bucket = await engine.container(account, bucket_of_hidden(hidden))
    return bucket if bucket is not None and is_hidden_of(hidden, bucket) else None


async def is_owner_deleted(engine: Engine, account: str, hidden: str) -> bool:
    """Return whether a majority confirms that a hidden container's bucket was deleted.

    A deletion leaves a record. A bucket without one was lost, and an operator may bring it back.
    """
    bucket = await engine.trace_container(account, bucket_of_hidden(hidden))
    return bucket is not None and not (bucket.alive and is_hidden_of(hidden, bucket))


async def purge_bucket(engine: Engine, bucket: ContainerRecord) -> int:
    """Delete what a deleted bucket left behind; return the number of deleted objects.

    On cancel: some are deleted.
    """
    names = (*hidden_of(bucket), *tiers_of(bucket, engine.policies).values())
    return sum(await gather(partial(purge_hidden, engine, bucket.account), names))


async def purge_hidden(engine: Engine, account: str, name: str) -> int:
    """Delete a hidden container of a deleted bucket; return the number of deleted objects.

    On cancel: some are deleted.
    """
    container = await engine.container(account, name)
    if container is None:
        return 0
    collector, deleted, marker, is_used = Collector(engine), 0, "", False

    async def has_no_owner() -> bool:
        nonlocal is_used
        is_used = not await is_owner_deleted(engine, account, name)
        return not is_used

    while entries := await engine.list_objects(container, Query(_PAGE, marker)):
        names = [entry.name for entry in entries]
        if bucket_of_payloads(name):
            candidates = [HiddenObject(container, unique, None) for unique in names]
        else:
            candidates = await collector.identify(container, names)
        deleted += await collector.collect(candidates, has_no_owner)
        if is_used:
            return deleted
        marker = names[-1]  # deleted objects may stay listed for a while
    with suppress(ContainerMovingError, ContainerNotEmptyError):  # the sweeper tries again
        await collector.collect([EmptyContainer(container)], has_no_owner)
    return deleted
