"""Weights that follow the sizes of devices. Pure.

Such a device has a word in its `meta`, which older nodes pass on unchanged. The word determines the
*scale*, the weight of one GiB:

- `auto`: that of the median device with this word. The largest first device of a cluster has
  weight 100, so a weight that an operator sets is relative to that.
- `auto=SCALE`: the device was added where all weights were fixed, and this was their scale.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from statistics import median_low
from typing import TYPE_CHECKING, NamedTuple

from ring import Device
from ring.limits import OVERLOAD_MAX, WEIGHT_MAX, WEIGHT_MIN
from storage.device.space import DeviceSpace

if TYPE_CHECKING:  # it needs numpy
    from ring.builder import Builder

FIRST_WEIGHT = 100.0
OVERLOAD = OVERLOAD_MAX
"""Failure domains come before weights. Otherwise a node with large disks would get two copies."""
TOLERANCE = 1.2
"""Weights are corrected once the ratio between two of them is wrong by this factor."""
AUTO = "auto"
_WORD = re.compile(r"auto(=\d+(\.\d+)?(e[+-]\d\d)?)?")


class Weight(NamedTuple):
    """The weight of a device, and its word if the weight follows the device's size."""

    value: float
    word: str = ""

    def meta(self, old: str) -> str:
        """Return a device's `meta` with this word."""
        others = [word for word in old.split() if not _WORD.fullmatch(word)]
        return " ".join([*others, self.word]).strip()


def auto_word(device: Device) -> str:
    """Return the word of a device whose weight follows its size; empty if the weight is fixed."""
    return next(filter(_WORD.fullmatch, device.meta.split()), "")


def sizes_gib(spaces: Mapping[int, DeviceSpace]) -> dict[int, float]:
    """Return the size of each device. Those that share a file system share its size."""
    sharers = Counter(one.file_system for one in spaces.values())
    return {
        number: one.total_bytes / sharers[one.file_system] / 2**30 for number, one in spaces.items()
    }


def find_scale(
    devices: Collection[Device], spaces: Mapping[int, DeviceSpace]
) -> tuple[float, str] | None:
    """Return the scale of some devices, and the word for a new one; None if no size is known."""
    sizes, words = sizes_gib(spaces), {one.id: auto_word(one) for one in devices}
    ratios = {one.id: one.weight / sizes[one.id] for one in devices if sizes.get(one.id)}
    if following := [ratio for number, ratio in ratios.items() if words[number] == AUTO]:
        return median_low(following), AUTO
    stored = [float(word.partition("=")[2]) for word in words.values() if "=" in word]
    is_shared = len({one.file_system for one in spaces.values()}) == 1  # then sizes are all equal
    if scales := (ratios.values() if is_shared else stored or ratios.values()):
        return median_low(scales), f"{AUTO}={median_low(scales):g}"
    return None


def size_weights(
    devices: Iterable[Device | None], spaces: Mapping[int, DeviceSpace], new: Collection[int] = ()
) -> dict[int, Weight]:
    """Return the weights of the devices that follow their sizes, as far as these are known.

    Args:
        devices: those of the ring; one with weight 0 is left alone.
        spaces: by device, including the new ones.
        new: devices that are to follow their sizes from now on.
    """
    others = [one for one in devices if one and one.weight and one.id not in new]
    weighted = {*new, *(one.id for one in others)}
    spaces = {number: one for number, one in spaces.items() if number in weighted}
    sizes = sizes_gib(spaces)
    if others:
        scale, word = find_scale(others, spaces) or (0.0, "")
    else:
        scale, word = FIRST_WEIGHT / (max(sizes.values(), default=0) or 1), AUTO
    usual = Weight(median_low([one.weight for one in others] or [FIRST_WEIGHT]))
    return dict.fromkeys(new, usual) | {
        number: Weight(rounded(scale * sizes[number]), word)
        for number in (*new, *(one.id for one in others if auto_word(one)))
        if scale and sizes.get(number)
    }


def rounded(weight: float) -> float:
    """Return a weight with four digits, in the range that a ring accepts."""
    return min(WEIGHT_MAX, max(WEIGHT_MIN, float(f"{weight:.4g}")))


def is_skewed(devices: Iterable[Device | None], weights: Mapping[int, Weight]) -> bool:
    """Tell whether new weights change the shares of devices enough to be worth moving data."""
    factors = [
        weights[one.id].value / one.weight if one.id in weights else 1.0
        for one in devices
        if one and one.weight
    ]
    return max(factors) > TOLERANCE * min(factors)


def set_weights(builder: Builder, weights: Mapping[int, Weight]) -> None:
    """Give devices their weights in a ring.

    Raises:
        RingInputError: a device is leaving, or a weight is out of range.
    """
    for device in builder.devices:
        if device and (weight := weights.get(device.id)):
            builder.set_weight(device.id, weight.value)
            builder.set_meta(device.id, weight.meta(device.meta))
    if any(one.word for one in weights.values()):
        builder.set_overload(OVERLOAD)
