"""Lets readers of the table `inline` find the payloads that are in packs instead."""

from __future__ import annotations

from collections.abc import Iterator

from atoll.world import UnreadableError
from storage.device.pack_index import find_place
from storage.device.payload import PayloadDamagedError, PayloadFolder
from storage.model.checksum import DamagedError, add_checksum, verified_body
from storage.model.index import Snapshot


class PackedSnapshot:
    """A `Snapshot` whose `get` also reads packs, and so may raise DiskError."""

    __slots__ = ("index", "payloads")

    def __init__(self, index: Snapshot, payloads: PayloadFolder) -> None:
        self.index = index
        self.payloads = payloads

    def get(self, table: str, key: bytes) -> bytes | None:
        """Return the value under a key; for a damaged payload in a pack, one without a checksum."""
        value = self.index.get(table, key)
        if value is not None or table != "inline":
            return value
        try:
            payload = _read_packed(self, key)
        except DamagedError:
            return b""
        return None if payload is None else add_checksum(key, payload)

    def seek(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """See `Snapshot`."""
        return self.index.seek(table, key)

    def seek_before(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """See `Snapshot`."""
        return self.index.seek_before(table, key)

    def scan(self, table: str, start: bytes) -> Iterator[tuple[bytes, bytes]]:
        """See `Snapshot`."""
        return self.index.scan(table, start)

    def scan_back(self, table: str, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """See `Snapshot`."""
        return self.index.scan_back(table, end)


def read_inline(snapshot: Snapshot, payload_id: bytes) -> bytes | None:
    """Return a verified inline payload, or None if it is missing. Cheaper than `get`.

    Raises:
        DamagedError: it failed its check.
        DiskError: the disk failed; the payload may be intact.
    """
    packed = snapshot if isinstance(snapshot, PackedSnapshot) else None
    value = (snapshot if packed is None else packed.index).get("inline", payload_id)
    if value is not None:
        return verified_body("inline", payload_id, value)
    return None if packed is None else _read_packed(packed, payload_id)


def _read_packed(snapshot: PackedSnapshot, name: bytes) -> bytes | None:
    place = find_place(snapshot.index, name)
    try:
        return None if place is None else snapshot.payloads.read_packed(name, place)
    except FileNotFoundError as error:
        if snapshot.payloads.place(name) is None:
            return None  # deleted since the snapshot began
        raise DamagedError("inline", name, "its pack is missing") from error
    except (PayloadDamagedError, UnreadableError) as error:
        raise DamagedError("inline", name, str(error)) from error
