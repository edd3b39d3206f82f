"""Finds the names of a container of which a device has records in one storage policy.

Records are sorted by hash, so all records of the policy are scanned. Few of them are decoded: only
a record that contains the container's name can belong to it.
"""

from __future__ import annotations

from typing import NamedTuple

from storage.model.checksum import unpack_body
from storage.model.index import Snapshot, walk
from storage.model.object import FORWARDED, PREFIX_SIZE_BYTES, TABLE
from storage.model.sums import ring_key
from storage.model.versions import decode_entry

ENTRIES_A_PAGE = 1024


class NamePage(NamedTuple):
    """A page of names of which a device has records.

    Attributes:
        names: the names of objects, each with a flag whether it moved to another storage policy.
        next: where the next page begins; empty if there is none.
    """

    names: dict[str, bool]
    next: bytes


def names_in(
    snapshot: Snapshot, policy: int, account: str, container: str, start: bytes
) -> NamePage:
    """Return the names of a container from the next part of a policy's entries.

    Args:
        snapshot: to read.
        policy: storage policy.
        container: its name.
        start: the `next` of the previous page; empty for the first page.

    Raises:
        DamagedError: an entry failed its check.
    """
    leading, wanted = ring_key(policy), container.encode()
    names: dict[str, bool] = {}
    held = b""
    for seen, (key, body) in enumerate(walk(snapshot, TABLE, start or leading, leading)):
        if seen >= ENTRIES_A_PAGE and key[:PREFIX_SIZE_BYTES] != held:
            return NamePage(names, key)
        held = key[:PREFIX_SIZE_BYTES]
        if wanted not in body:
            continue
        record = decode_entry(key, unpack_body(body))
        if record is not None and (record.account, record.container) == (account, container):
            names[record.name] = names.get(record.name, False) or record.write_id == FORWARDED
    return NamePage(names, b"")
