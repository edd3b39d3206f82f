"""Remembers which disks have served as each device, and which of them are superseded.

A disk is identified by its device id. When a new disk gets its vote, it supersedes all others that
its node knows for that device, because they will lack the writes that it accepts.

That is never inferred from the order in which disks are seen: a node that was down or emptied may
meet the old disk last. Once stated, it stays true, so histories can be merged in any order.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

DISKS_PER_DEVICE_MAX = 32
"""The first and the latest ones are kept: the original disk may return after many replacements."""
_MAGIC = b"ATOLLDH1"


class DiskHistory:
    """The disks of all devices. `dump` may run in another thread."""

    def __init__(self) -> None:
        self._disks: dict[int, Mapping[str, bool]] = {}

    def ids(self, number: int) -> list[str]:
        """Return the ids of all known disks of a device."""
        return list(self._disks.get(number, ()))

    def is_superseded(self, number: int, device_id: str) -> bool:
        """Return whether another disk is known to have got the vote in this one's place."""
        return self._disks.get(number, {}).get(device_id, False)

    def add(self, number: int, disks: Mapping[str, bool]) -> None:
        """Record some disks of a device: their ids, and whether each is superseded."""
        merged = dict(self._disks.get(number, {}))
        for device_id, is_superseded in disks.items():
            merged[device_id] = is_superseded or merged.get(device_id, False)
        half = DISKS_PER_DEVICE_MAX // 2
        for device_id in list(merged)[half:-half]:
            del merged[device_id]
        self._disks[number] = merged

    def merge(self, data: bytes) -> None:
        """Add the result of a `dump`.

        Raises:
            AttributeError, TypeError, ValueError: the data is malformed.
        """
        if not data:
            return
        if not data.startswith(_MAGIC):
            raise ValueError("the history of disks has an unknown format")
        for number, disks in json.loads(data.removeprefix(_MAGIC)).items():
            known = self.ids(int(number))
            # Otherwise an outdated history would push out the latest disks with forgotten ones.
            ids = known if len(known) == DISKS_PER_DEVICE_MAX else disks
            self.add(int(number), {device_id: disks.get(device_id) is True for device_id in ids})

    def dump(self, numbers: Iterable[int]) -> bytes:
        """Serialize the history of those devices that had several disks; empty if none had."""
        replaced = {n: disks for n in numbers if len(disks := self._disks.get(n, {})) > 1}
        return _MAGIC + json.dumps(replaced).encode() if replaced else b""
