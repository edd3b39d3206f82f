"""Small JSON documents in a service's account of the store."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Mapping
from typing import Any

from atoll.failures import NotFoundError
from atoll.object_store import Account, StoredObject


async def read_json(account: Account, container: str, name: str) -> tuple[dict[str, Any], str]:
    """Return a document and its ETag, which are empty if it does not exist; raises Failure."""
    try:
        async with account.read(container, name) as opened:
            data = b"".join([bytes(chunk) async for chunk in opened.chunks])
    except NotFoundError:
        return {}, ""
    return json.loads(data), opened.about.etag


async def write_json(
    account: Account,
    container: str,
    name: str,
    document: Mapping[str, object],
    etag: str | None = None,
) -> None:
    """Store a document; raises Failure. On cancel: the old or the new one is stored.

    Args:
        etag: as `read_json` returned it, to fail if the document has changed since.
    """
    data = json.dumps(document, separators=(",", ":")).encode()

    async def chunks() -> AsyncIterator[bytes]:
        yield data

    def is_unchanged(current: StoredObject | None) -> bool:
        return etag == ("" if current is None else current.etag)

    await account.write(container, name, chunks(), condition=None if etag is None else is_unchanged)
