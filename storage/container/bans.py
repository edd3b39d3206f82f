"""Finds the containers whose new rows a device refuses, because it promised their deletion."""

from __future__ import annotations

from typing import Final, NamedTuple

from storage.device.transaction import PROMISES
from storage.model.checksum import has_valid_checksum, unpack
from storage.model.index import Snapshot
from storage.model.path import NAME_HASH_SIZE_BYTES
from storage.model.timestamp import ZERO

PROMISES_MAX: Final = 10_000
"""For each page. Nearly all promises are for objects, and are skipped by the size of their keys."""


class BanPage(NamedTuple):
    """Some of a device's bans.

    Attributes:
        bans: the ballot of each deletion, by the hash of its container or shard.
        next: where the next page begins; empty if there is none.
    """

    bans: dict[bytes, bytes]
    next: bytes


def read_bans(snapshot: Snapshot, start: bytes) -> BanPage:
    """Return the bans from the key `start` on; a damaged entry does not hide the others."""
    bans: dict[bytes, bytes] = {}
    for seen, (key, value) in enumerate(snapshot.scan(PROMISES, start)):
        if seen == PROMISES_MAX:
            return BanPage(bans, bytes(key))
        if len(key) == NAME_HASH_SIZE_BYTES and has_valid_checksum(key, value):
            _, banned = unpack(PROMISES, key, value)
            if banned != ZERO:
                bans[bytes(key)] = banned
    return BanPage(bans, b"")
