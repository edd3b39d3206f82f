"""Changes the storage policies of a running cluster: the rings that such a change starts from."""

from __future__ import annotations

from dataclasses import replace

from ring.builder import Builder
from storage.model.policies import Policies, Policy
from storage.model.sums import SUBRANGE_BITS
from storage.node.planning import restrict
from storage.placement.rings import ACCOUNTS, Rings, open_rings


def with_policies(rings: Rings, policies: Policies, lineage: str, now_hours: float) -> Rings:
    """Return the rings with other policies, and with a first ring for each new policy.

    Args:
        lineage: for new rings.
        now_hours: hours since 1970.

    Raises:
        RingInputError: a new policy has too few devices.
    """
    files = dict(rings.file.rings)
    for policy in policies.all:
        if policy.ring_name not in files:
            files[policy.ring_name] = _first_ring(rings, policy, lineage, now_hours)
    return open_rings(replace(rings.file, rings=files, policies=policies.dump()), "new policies")


def with_split_ring(rings: Rings, policy: Policy) -> Rings:
    """Return the rings with a partition for each subrange of a policy; no name moves.

    Raises:
        RingInputError: that ring was split before.
    """
    builder = Builder.load(rings.by_name[policy.ring_name].data)
    builder.split(SUBRANGE_BITS)
    files = {**rings.file.rings, policy.ring_name: builder.dump()}
    return open_rings(replace(rings.file, rings=files), "the split ring")


def _first_ring(rings: Rings, policy: Policy, lineage: str, now_hours: float) -> bytes:
    model = rings.by_name[ACCOUNTS]
    builder = Builder(
        model.power, policy.width, overload=Builder.load(model.data).overload, lineage=lineage
    )
    devices = [one for one in model.devices if one is not None and not one.leaving]
    for one in devices:
        builder.add_device(
            region=one.region,
            zone=one.zone,
            node=one.node,
            port=one.port,
            device=one.device,
            weight=one.weight,
            meta=one.meta,
            replication_node=one.replication_node,
            replication_port=one.replication_port,
            device_id=one.id,
        )
    restrict(builder, policy, devices)
    builder.rebalance(rings.file.epoch, now_hours)
    return builder.dump()
