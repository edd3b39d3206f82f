"""Flips bits in payloads of one device, but only if other devices have good copies."""

from __future__ import annotations

from collections import Counter

from atoll.world import Random
from storage.device.references import all_references
from storage.model.fragments import FILE_NAME_SIZE_BYTES
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES
from storage.simulation.cluster import Cluster
from storage.simulation.machine import Machine


def stored_bytes(machine: Machine, device: int) -> dict[bytes, bytes]:
    """Return the image, or the value in the index, of each payload that a device serves."""
    if device not in machine.indexes:
        return {}
    payloads, stored = machine.folder(device).payloads, {}
    with machine.indexes[device].snapshot() as snapshot:
        for name, *_ in all_references(snapshot):
            place, (path, offset) = payloads.place(name), payloads.locate(name)
            if (value := snapshot.get("inline", name)) is not None:
                stored[name] = bytes(value)
            elif (file := machine.disk.files.get(path)) is not None:
                stored[name] = bytes(file.written[offset : place.end if place else None])
    return stored


def flip_a_bit(cluster: Cluster, number: int, random: Random) -> bool:
    """Flip a bit of a payload or fragment on a device, if the other devices can replace it.

    Does nothing in clusters with a single copy: a second copy there is only temporary.
    """
    if cluster.shape.replicas == 1:
        return False
    machine = cluster.machine_of(number)
    own = stored_bytes(machine, number)
    others = [
        stored_bytes(cluster.machine_of(one), one) for one in cluster.devices if one != number
    ]
    fragments = {name for other in others for name in other if len(name) == FILE_NAME_SIZE_BYTES}
    left = Counter(name[:TIMESTAMP_SIZE_BYTES] for name in fragments)
    data_count, _ = cluster.shape.coded or (1, 0)
    whole = [name for name in own if any(other.get(name) == own[name] for other in others)]
    # Fragments are rare. They are drawn separately, or bits would hardly ever rot in one.
    coded = [name for name in own if left[name[:TIMESTAMP_SIZE_BYTES]] >= data_count]
    names = coded if coded and (not whole or random.random() < 0.5) else whole
    if names:
        name = names[random.randrange(len(names))]
        _flip(machine, number, name, own[name], random)
    return bool(names)


def _flip(machine: Machine, device: int, name: bytes, stored: bytes, random: Random) -> None:
    inline, payloads = machine.indexes[device].tables["inline"], machine.folder(device).payloads
    at, mask = random.randrange(len(stored)), 1 << random.randrange(8)
    if name in inline.values:
        inline.put(name, stored[:at] + bytes([stored[at] ^ mask]) + stored[at + 1 :])
        return
    if random.random() < 0.2:  # the description of a large image would hardly ever be hit
        at = len(stored) - 1
    path, offset = payloads.locate(name)
    file = machine.disk.files[path]
    file.written[offset + at] ^= mask
    file.synced = bytes(file.written)  # the damage survives a power cut
