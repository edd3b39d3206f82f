"""Reads all entries that a device has in a range, page by page."""

from __future__ import annotations

from storage.device.comparison import COLLECTIONS_MAX, CollectionDigest, leading_bytes
from storage.device.ledger import Mark
from storage.model.collections import Collections
from storage.model.fragments import Fragment
from storage.model.sums import RANGES, SUBRANGES, ring_key
from storage.replica import reads
from storage.replica.interface import Replica

FRAGMENTS_A_PAGE = 512


async def collections_of(
    replica: Replica, kind: Collections, mask: bytes
) -> dict[bytes, CollectionDigest]:
    """Return the containers or accounts of several ranges, by the hash of their names."""
    found: dict[bytes, CollectionDigest] = {}
    after = b""
    while True:
        page = await replica.read(reads.COLLECTIONS, kind, mask, after)
        found |= {one.name_hash: one for one in page}
        if len(page) < COLLECTIONS_MAX:
            return found
        after = page[-1].name_hash


async def marks_of(replica: Replica, policy: int, number: int) -> list[Mark]:
    """Return what a device has of each version in a range."""
    marks: list[Mark] = []
    start = b""
    while True:
        page = await replica.read(reads.MARKS, policy, number, start)
        marks += page.marks
        if not page.next:
            return marks
        start = page.next


async def fragments_of(replica: Replica, policy: int, number: int) -> list[Fragment]:
    """Return the fragments that a device has in a range, including damaged ones."""
    fragments: list[Fragment] = []
    start = ring_key(policy) + leading_bytes(number)[:2]
    is_last = number + 1 in (RANGES, 2 * SUBRANGES)
    stop = b"" if is_last else ring_key(policy) + leading_bytes(number + 1)[:2]
    while True:
        page = await replica.read(reads.FRAGMENT_PAGE, policy, start, stop, FRAGMENTS_A_PAGE)
        fragments += page
        if len(page) < FRAGMENTS_A_PAGE:
            return fragments
        start = page[-1].key + b"\0"
