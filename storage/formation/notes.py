"""What the start screen says about a described cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterator, Mapping
from contextlib import suppress
from itertools import accumulate
from pathlib import Path

from atoll.world import Disk, DiskError
from storage.formation.disks import devices_on
from storage.formation.settings import FormationSettings, parse_nodes
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings
from storage.proxy.agreement.quorum import majority


def formation_notes(disk: Disk, settings: FormationSettings, rings: Rings) -> Iterator[str]:
    """Yield what the cluster survives, and where it differs from its description."""
    listed = set(parse_nodes(settings.nodes))
    owners = {number: rpc_address(device) for number, device in rings.devices.items()}
    policy = rings.policies.default
    copies = _count(round(rings.by_name[policy.ring_name].replicas), "copy", "copies")
    shape = f"erasure coding {policy.data_count}+{policy.parity_count}"
    yield (
        f"The cluster has {_count(len(rings.members), 'node', 'nodes')} and "
        f"{_count(len(owners), 'disk', 'disks')}, and stores new buckets with "
        f"{shape if policy.is_erasure else copies}."
    )
    nodes, disks = _tolerance(rings, owners), _tolerance(rings, {one: one for one in owners})
    promise = "It keeps all data and serves all requests after the loss of any"
    if nodes:  # a node stops with the disk that has its data folder
        yield f"{promise} {_count(nodes, 'node or disk', 'nodes or disks')}."
    elif disks:
        yield f"{promise} {_count(disks, 'disk', 'disks')}, except for one with a data folder."
    else:
        yield "Requests fail after the loss of a single node or disk."
    if len(rings.members) == 1:
        yield "Only the data folder has the keys to the data; run: atoll cluster backup-keys FILE"
    if rings.file.is_busy:
        yield "A ring change is running, which may change that; see atoll durability."
    if absent := sorted(listed.difference(rings.members)):
        yield f"These nodes are listed, but have not joined: {', '.join(absent)}"
    for address in sorted(set(rings.members) - listed):
        yield f"{address} is not listed, but stays a member until: atoll node remove {address}"
    for parent in settings.disks:
        with suppress(DiskError, OSError):  # the start has reported it
            if not devices_on(disk, Path(parent)):
                yield f"The disk at {parent} is not used; see docs/how-to/form-a-cluster.md."


def _tolerance(rings: Rings, domains: Mapping[int, Hashable]) -> int:
    """Return how many failure domains can fail at once while every partition takes writes."""
    tables = rings.placement().voters_of_all()
    needs = {(tuple(voters), majority(len(voters))) for table in tables for voters in set(table)}
    for policy in rings.policies.all:
        if policy.is_erasure:
            partitions = zip(*rings.by_name[policy.ring_name].rows, strict=True)
            needs |= {(devices, policy.acknowledged_min) for devices in partitions}

    def spare(devices: tuple[int, ...], needed: int) -> int:
        sizes = Counter(domains[number] for number in devices if number in domains)
        losses = accumulate(sorted(sizes.values(), reverse=True))
        return sum(sizes.total() - lost >= needed for lost in losses)

    return min(spare(*need) for need in needs)


def _count(number: int, singular: str, plural: str) -> str:
    return f"{number} {singular if number == 1 else plural}"
