"""Computes what survives the loss of several nodes, and rings that work without them. Pure.

No empty device gets a vote beside a survivor, because it could outvote the only copy. New replicas
come from an ordinary change of these rings. See docs/design/consistency.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import NamedTuple

import numpy as np
from blake3 import blake3

from atoll.errors import OperatorError
from ring.builder import Builder
from storage.model.collections import Collections
from storage.model.policies import Policy
from storage.placement.lost_devices import mark_lost
from storage.placement.node_file import rpc_address
from storage.placement.rings import ACCOUNTS, CONTAINERS, Rings, open_rings
from storage.placement.rings_file import RingsFile, Stage
from storage.placement.voters import OfRanges
from storage.proxy.agreement.quorum import blocking, majority

EPOCHS_SKIPPED = 1000
"""The store may hold decisions that the survivors never adopted. These must not count as newer."""


class Survival(NamedTuple):
    """How many partitions of a ring are in each state.

    Attributes:
        complete: every read after the recovery sees every acknowledged write.
        stale: the survivors have a copy, but a read may miss such a write.
        lost: they have no copy, or too few fragments.
    """

    title: str
    complete: int
    stale: int
    lost: int


def has_majorities(rings: Rings, devices: set[int]) -> bool:
    """Return whether some devices are a majority of the voters of every partition."""
    return all(
        len(devices.intersection(voters)) >= majority(len(voters))
        for table in rings.placement().voters_of_all()
        for voters in set(table)
    )


def assess(rings: Rings, recovered: RingsFile, devices: set[int]) -> Iterator[Survival]:
    """Yield what the recovered rings keep of each ring; `devices` are those that have data."""
    after, proven = open_rings(recovered, "the recovered rings"), _proven_voters(rings)
    future, lost = {name: voters for name, _, voters in _voters_by_ring(after)}, after.lost
    for name, policy, voters in _voters_by_ring(rings):
        states: Counter[str] = Counter()
        for partition, numbers in enumerate(voters):
            left, new = len(devices.intersection(numbers)), set(future[name][partition])
            unheard = len(new - lost) - majority(len(new))  # so many survivors may a read skip
            is_stale = any(
                len(set(group) - (new & devices)) + unheard >= majority(len(group))
                for group in (numbers, proven[name][partition])
            )
            if policy and policy.is_erasure:
                fragments = sum(row[partition] in devices for row in rings.by_name[name].rows)
                left = left if fragments >= policy.data_count else 0
                is_stale |= policy.acknowledged_min - policy.width + fragments < policy.data_count
            states["lost" if not left else "stale" if is_stale else "complete"] += 1
        title = f"policy {policy.name}" if policy else name
        yield Survival(title, states["complete"], states["stale"], states["lost"])


def devices_on(rings: Rings, nodes: Collection[str]) -> set[int]:
    """Return the devices of some nodes."""
    return {number for number, device in rings.devices.items() if rpc_address(device) in nodes}


def survivor_rings(rings: Rings, nodes: Collection[str], cluster_id: str) -> RingsFile:
    """Return rings at rest that have only these nodes. Each survivor computes the same ones.

    Their lineage is new, so the handshake refuses all other nodes, whatever their release.

    Raises:
        OperatorError: the survivors could not store the cluster's own records.
    """
    devices, first = devices_on(rings, nodes), rings.policies[0]
    needed, usable = first.acknowledged_min if first.is_erasure else 1, len(devices - rings.out)
    if usable < needed:
        raise OperatorError(
            f"the surviving nodes have {usable} devices, and policy {first.name} needs {needed}; "
            "bring back another node"
        )
    files, known = {}, rings.devices
    for name, policy, voters in _voters_by_ring(rings):
        builder = Builder.load(rings.by_name[name].data)
        listed = {one.id: one for one in rings.other.get(name, builder).devices if one}
        if rings.file.stage is Stage.EMPTYING:
            listed = {n: replace(one, weight=0.0, leaving=True) for n, one in listed.items()}
        for device in (listed | {one.id: one for one in builder.devices if one}).values():
            builder.put_device(device if device.id in devices else mark_lost(device))
        spare = [one.id for one in builder.devices if one and one.weight] or sorted(devices)
        if policy and policy.is_erasure:
            table = _fragment_table(builder, devices, spare)
        else:
            domains = len({rpc_address(known[number]) for number in spare})
            table = _replica_table(rings, name, voters, devices, spare, domains)
        builder.assign(np.array(table, dtype=np.uint16).T)
        builder.lineage = blake3(builder.dump()).hexdigest(16)
        files[name] = builder.dump()
    epoch = rings.file.epoch + EPOCHS_SKIPPED
    return RingsFile(
        cluster_id=cluster_id,
        epoch=epoch,
        floor=epoch,
        rings=files,
        policies=rings.file.policies,
        nodes={address: n for address, n in rings.file.nodes.items() if address in nodes},
    )


def _voters_by_ring(rings: Rings) -> Iterator[tuple[str, Policy | None, OfRanges]]:
    """Yield each ring's name, its policy, and the current voters of its partitions."""
    placement = rings.placement()
    for name, policy, ranges in (
        (ACCOUNTS, None, placement.voters_of_collections(Collections.ACCOUNTS)),
        (CONTAINERS, None, placement.voters_of_collections(Collections.CONTAINERS)),
        *((p.ring_name, p, placement.voters_of_objects(p.number)) for p in rings.policies.all),
    ):
        yield name, policy, ranges[:: len(ranges) // rings.by_name[name].partitions]


def _proven_voters(rings: Rings) -> dict[str, OfRanges]:
    """Return each ring's voters without the newest one, while that may lack earlier writes."""
    file = rings.file
    if file.stage in (Stage.JOINING, Stage.FENCED, Stage.PROVING):
        file = replace(file, joined=file.joined - 1)
    return {name: voters for name, _, voters in _voters_by_ring(replace(rings, file=file))}


def _fragment_table(builder: Builder, devices: set[int], spare: list[int]) -> list[list[int]]:
    """Return each partition's devices. They keep their positions, which number the fragments."""
    table: list[list[int]] = builder.table.T.tolist()
    for partition, numbers in enumerate(table):
        if devices.isdisjoint(numbers):
            numbers[0] = spare[partition % len(spare)]
    return table


def _replica_table(
    rings: Rings, name: str, voters: OfRanges, devices: set[int], spare: list[int], domains: int
) -> list[list[int]]:
    """Return each partition's survivors, followed by lost devices for the replicas to rebuild.

    There are no more replicas than nodes (`domains`), because they might not fit, unless they exist
    or a smaller majority could miss a write.
    """
    ring, table, most = rings.by_name[name], [], domains
    proven = _proven_voters(rings)[name]
    for partition, numbers in enumerate(voters):
        listed = [
            device.id
            for source in (ring, rings.other.get(name, ring))
            for device in source.primaries(partition)
        ]
        is_enough = len(devices.intersection(proven[partition])) >= majority(len(proven[partition]))
        group = proven[partition] if is_enough else numbers
        survivors = [number for number in group if number in devices]
        # A device that a running change was filling or emptying may have a copy.
        survivors = survivors or [number for number in listed if number in devices][:1]
        survivors = survivors or [spare[partition % len(spare)]]
        lost = [number for number in dict.fromkeys(listed) if number not in devices]
        table.append(survivors + lost)
        most = max(most, len(survivors), 2 * min(len(survivors), blocking(len(group))) - 2)
    width = min(most, max(len(ring.rows), len(rings.target[name].rows)), *map(len, table))
    return [numbers[:width] for numbers in table]
