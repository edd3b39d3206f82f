"""Deletes the hidden containers of a deleted bucket: uploads, parts, documents and tier objects.

If their names lack the bucket's id, a later bucket of the same name may use them too, and it may be
created between any two steps here. So nothing is deleted unless it was seen *before* a majority
confirmed that no bucket uses the container. What a later bucket finds of an earlier one is
harmless: no record of its own refers to it, and the sweeper removes it.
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
from storage.model.reserved import (
    bucket_of_hidden,
    hidden_of,
    is_configuration,
    is_hidden_of,
)
from storage.model.tiers import tiers_of
from storage.proxy.engine import Engine
from storage.proxy.multipart.parts import Parts
from storage.proxy.system_containers import delete_if_unchanged

_PAGE: Final = 1000


async def find_owner(engine: Engine, account: str, hidden: str) -> ContainerRecord | None:
    """Return the bucket that uses a hidden container, as a majority has it; None if it is gone."""
    bucket = await engine.container(account, bucket_of_hidden(hidden))
    return bucket if bucket is not None and is_hidden_of(hidden, bucket) else None


async def purge_bucket(engine: Engine, bucket: ContainerRecord) -> int:
    """Delete what a deleted bucket left behind; return the number of deleted objects.

    On cancel: some are deleted.
    """
    names = (*hidden_of(bucket), *tiers_of(bucket, engine.policies).values())
    return sum(await gather(partial(purge_hidden, engine, bucket.account), names))


async def purge_hidden(engine: Engine, account: str, name: str) -> int:
    """Delete a hidden container unless a bucket uses it; return the number of deleted objects.

    On cancel: some are deleted.
    """
    container = await engine.container(account, name)
    if container is None:
        return 0
    deleted, marker = 0, ""
    while True:
        names = [one.name for one in await engine.list_objects(container, Query(_PAGE, marker))]
        # Only documents reuse their names. All other objects have a random part in theirs.
        is_reused = is_configuration(name)
        writes = await _write_ids(engine, container, names) if is_reused else {}
        if await find_owner(engine, account, name) is not None:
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
