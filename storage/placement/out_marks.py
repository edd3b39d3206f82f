"""Marks devices as out: automatic repair has moved their partitions to other devices.

Such a device stays in the rings with weight 0, and its `meta` remembers the weight that it gets
back when it returns. So nodes of older releases read these rings too.
"""

from __future__ import annotations

from dataclasses import replace

from ring import Device

_KEY = "out="


def is_out(device: Device) -> bool:
    """Tell whether a device was marked out, and has not been given a weight since."""
    return not device.weight and any(word.startswith(_KEY) for word in device.meta.split())


def mark_out(device: Device) -> Device:
    """Return the device without weight, and with a note of the weight that it had."""
    meta = f"{unmark(device).meta} {_KEY}{device.weight!r}".lstrip()
    return replace(device, weight=0.0, meta=meta)


def take_back(device: Device) -> Device:
    """Return a device that is out with its former weight."""
    note = next(word for word in device.meta.split() if word.startswith(_KEY))
    return replace(unmark(device), weight=float(note.removeprefix(_KEY)))


def unmark(device: Device) -> Device:
    """Return the device without the note, so that it keeps its present weight."""
    words = (word for word in device.meta.split() if not word.startswith(_KEY))
    return replace(device, meta=" ".join(words))
