"""Leaves a store as a write does that fails between its record and its listing rows."""

from contextlib import contextmanager
from unittest.mock import patch


@contextmanager
def without_rows(store, container):
    """Store no rows with the records that are written to a container meanwhile."""
    writes = store.records.writes
    send = writes.send

    async def send_record(target, asks, rows, *arguments, **options):
        kept = [] if target.container.name == container else rows
        return await send(target, asks, kept, *arguments, **options)

    with patch.object(writes, "send", send_record):
        yield
