"""Deletes the hidden containers of a deleted bucket: uploads, parts, documents and tier objects.

They are named after the bucket, so a later bucket of the same name uses them too, and it may be
created between any two steps here. So nothing is deleted unless it was seen *before* a majority
confirmed that the bucket does not exist. What a later bucket finds of an earlier one is harmless:
no record of its own refers to it, and the sweeper removes it.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from atoll.concurrency import gather
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ContainerMovingError,
    ContainerNotEmptyError,
)
from storage.model.listing import Query
from storage.model.reserved import configuration_of, hidden_of
from storage.model.tiers import tiers_of
from storage.proxy.engine import Engine
from storage.proxy.multipart.parts import Parts
from storage.proxy.system_containers import delete_if_unchanged

_PAGE: Final = 1000


async def purge_bucket(engine: Engine, account: str, bucket: str) -> int:
    """Delete what a deleted bucket left behind; return the number of deleted objects.

    It stops as soon as a bucket of this name exists. On cancel: some are deleted.
    """
    names = (*hidden_of(bucket), *tiers_of(bucket, engine.policies).values())
    return sum(await gather(partial(_purge, engine, account, bucket), names))


async def _purge(engine: Engine, account: str, bucket: str, name: str) -> int:
    container = await engine.container(account, name)
    if container is None:
        return 0
    deleted, marker = 0, ""
    while True:
        names = [one.name for one in await engine.list_objects(container, Query(_PAGE, marker))]
        # Only documents reuse their names. All other objects have a random part in theirs.
        is_reused = name == configuration_of(bucket)
        writes = await _write_ids(engine, container, names) if is_reused else {}
        if await engine.container(account, bucket) is not None:
            return deleted
        if not names:
            break
        if is_reused:
            for document, write_id in writes.items():
                await delete_if_unchanged(engine, container, document, write_id)
        else:
            await Parts(engine).delete(container, names)
        deleted += len(names)
        marker = names[-1]  # deleted objects may stay listed for a while
    # The sweeper tries again if it is not empty yet.
    with suppress(ContainerMissingError, ContainerMovingError, ContainerNotEmptyError):
        await engine.delete_container(account, name, container.is_same_generation)
    return deleted


async def _write_ids(
    engine: Engine, container: ContainerRecord, names: Sequence[str]
) -> dict[str, bytes]:
    records = await gather(partial(engine.object, container), names)
    return {record.name: record.write_id for record in records if record is not None}
