"""Finds the largest buckets of all accounts, from the accounts' listings."""

from __future__ import annotations

from collections.abc import Mapping
from heapq import nlargest
from operator import itemgetter
from typing import Any, Final

import trio

from storage.model.errors import AccountMissingError
from storage.model.listing import Query
from storage.proxy.engine import Engine

BUCKETS_MAX: Final = 200
PAGE_SIZE: Final = 1000


async def largest_buckets(engine: Engine, owners: Mapping[str, str]) -> dict[str, Any]:
    """Return the largest buckets, and the totals of all.

    Args:
        owners: storage account → the name of its project.
    """
    largest: list[dict[str, Any]] = []
    count = size_bytes = 0
    for account, project in owners.items():
        query = Query(limit=PAGE_SIZE)
        while True:
            await trio.lowlevel.checkpoint()
            try:
                page = await engine.list_containers(account, query)
            except AccountMissingError:
                break
            views: list[dict[str, Any]] = [
                {"name": name, "project": project, "objects": row.objects, "bytes": row.size_bytes}
                for name, row in page
                if row is not None
            ]
            count += len(views)
            size_bytes += sum(view["bytes"] for view in views)
            largest = nlargest(BUCKETS_MAX, largest + views, itemgetter("bytes"))
            if len(page) < PAGE_SIZE:
                break
            query = query._replace(marker=page[-1].name)
    return {"buckets": largest, "count": count, "bytes": size_bytes}
