"""Yields the buckets that have a configuration document."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import nullcontext

from storage.duties.failures import isolate
from storage.model.container import ContainerRecord
from storage.model.listing import Query
from storage.model.reserved import BUCKET_NAMES, SYSTEM_ACCOUNT
from storage.proxy.engine import Engine
from storage.s3.configuration import pointer_of

PAGE = 1000


async def configured_buckets(
    engine: Engine,
    kind: str,
    first: str = "",
    *,
    skips_failures: bool = True,
    with_read_only: bool = False,
) -> AsyncGenerator[ContainerRecord, None]:
    """Yield all buckets of the cluster that have a configuration document, by name.

    Args:
        engine: the store.
        kind: the type of the document, see `Configurations.get`.
        first: the first name to consider.
        skips_failures: whether an unreadable bucket is reported to the duty, instead of raising.
        with_read_only: whether to include buckets whose rules the primary site applies.
    """
    claims = await engine.container(SYSTEM_ACCOUNT, BUCKET_NAMES)
    if claims is None:
        return
    names = [first] if first else []
    while True:
        for name in names:
            bucket = None
            with isolate(f"bucket name {name}") if skips_failures else nullcontext():
                if (claim := await engine.object(claims, name)) is not None:
                    bucket = await engine.container(claim.system["account"], name)
            if bucket and pointer_of(bucket, kind) and (with_read_only or not bucket.is_read_only):
                yield bucket
        query = Query(limit=PAGE, marker=names[-1] if names else "")
        names = [entry.name for entry in await engine.list_objects(claims, query)]
        if not names:
            return
