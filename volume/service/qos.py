"""QoS specs, and the limits that they put on the volumes of their types."""

from __future__ import annotations

from collections.abc import Mapping

from atoll.failures import InvalidError
from storage.volume.model import Limits, Rate
from volume.model import VolumeRow, attachments, qos_specs, volumes
from volume.model import types as type_table
from volume.protocol import Throttle
from volume.service import tasks, types
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

KIND = "QoS specs"
RATE_MAX = 10**12
_NAMES = [f"{way}_{unit}" for way in ("total", "read", "write") for unit in ("iops", "bytes")]
_SUFFIXES = ("_sec", "_sec_max", "_sec_per_gb", "_sec_per_gb_min")
_RATES = frozenset(name + suffix for name in _NAMES for suffix in _SUFFIXES)


def check(specs: Mapping[str, str]) -> None:
    """Raise InvalidError unless the specs that Atoll enforces are valid numbers."""
    for key in _RATES & specs.keys():
        if not (specs[key].isascii() and specs[key].isdigit() and int(specs[key]) <= RATE_MAX):
            raise InvalidError(f"Invalid qos specs: {key} must be a number from 0 to {RATE_MAX}.")


def limits(specs: Mapping[str, str], size_gib: int) -> Limits:
    """Return the limits for a volume's size. As in Cinder, per-GiB specs take precedence."""

    def rate(name: str) -> Rate:
        fixed, burst, per_gib, least = (int(specs.get(name + one, 0)) for one in _SUFFIXES)
        per_s = min(RATE_MAX, max(per_gib * size_gib, least)) if per_gib else fixed or burst
        return Rate(per_s, burst and max(burst, per_s))

    return Limits(**{name: rate(name) for name in _NAMES})


def limits_of(tx: Transaction, volume: VolumeRow) -> Limits:
    """Return the limits that follow from the QoS specs of a volume's type."""
    qos = tx.find(qos_specs, types.of(tx, volume)["qos_id"])
    return limits(qos["specs"] if qos else {}, volume["size_gib"])


def enforce(tx: Transaction, volume: VolumeRow) -> None:
    """Send a volume's limits to its back end, if the volume is exported."""
    if tx.where(attachments, volume_id=volume["id"], is_served=True):
        task = Throttle(disk_id=volume["disk_id"], limits=limits_of(tx, volume))
        tasks.enqueue(tx, volume["host"], task, volume["id"], Purpose.THROTTLE)


def associate(tx: Transaction, type_id: str, qos_id: str) -> None:
    """Associate QoS specs with a volume type and its volumes; an empty `qos_id` removes them."""
    tx.change(type_table, type_id, qos_id=qos_id)
    for volume in tx.where(volumes, type_id=type_id):
        enforce(tx, volume)


def change(tx: Transaction, qos_id: str, specs: Mapping[str, str]) -> None:
    """Replace the specs; raises as `check`."""
    check(specs)
    tx.change(qos_specs, qos_id, specs=dict(specs))
    for volume_type in tx.where(type_table, qos_id=qos_id):
        associate(tx, volume_type["id"], qos_id)
