"""The classes of devices, and which devices a storage policy may use.

A device's class is the word `class=NAME` in its `meta` in the rings, which older nodes pass on
unchanged. Every ring lists every device. In the ring of a restricted policy, the devices of other
classes have weight 0, so they get no partition and are no handoffs.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from atoll.errors import RefusedError
from atoll.world.media import is_rotational
from ring import Device
from storage.model.policies import Policy

_PREFIX = "class="


def class_of(device: Device) -> str:
    """Return the class of a device; empty if it has none."""
    words = (word for word in device.meta.split() if word.startswith(_PREFIX))
    return next(words, "").removeprefix(_PREFIX)


def meta_with(device_class: str, meta: str = "") -> str:
    """Return a device's `meta` with another class."""
    others = [word for word in meta.split() if not word.startswith(_PREFIX)]
    return " ".join([*others, _PREFIX + device_class] if device_class else others)


def detect_class(folder: Path) -> str:
    """Return the class of the disk below a folder; empty if the kernel does not report it."""
    return {True: "hdd", False: "ssd", None: ""}[is_rotational(folder)]


def choose_classes(classes: Sequence[str], folders: Sequence[Path]) -> tuple[str, ...]:
    """Return the classes of a new node's devices: as the operator set them, or else as detected.

    Raises:
        RefusedError: there is neither one class for all devices, nor one for each.
    """
    if not classes:
        return tuple(map(detect_class, folders))
    if len(classes) not in (1, len(folders)):
        raise RefusedError(
            f"{len(classes)} device classes were given for {len(folders)} devices; give one for "
            "all devices, or one for each"
        )
    return tuple(classes) * (len(folders) // len(classes))


def admits(policy: Policy, device_class: str) -> bool:
    """Tell whether a policy may store data on devices of a class."""
    return policy.device_class in ("", device_class)


def shortage(policy: Policy, needed: int, present: int) -> str:
    """Return the message that a policy has too few devices."""
    kind = f" of class {policy.device_class}" if policy.device_class else ""
    return (
        f"policy {policy.name} ({policy.shape}) needs {needed} devices{kind}; there are {present}"
    )
