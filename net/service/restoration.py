"""Keeps a restore of older tables from cutting off a guest: its ports keep their newest binding."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from sqlalchemy import Table
from sqlalchemy.exc import IntegrityError

from atoll.crypto.cluster_secret import ClusterSecret
from atoll.crypto.sealer import Sealer
from atoll.json_types import Json
from atoll.restoration import Difference, Fate, Merge, Restoration, differences
from net import model
from net.service.hosts.delivery import commit_changes
from net.service.owners import SERVICE_OWNERS
from net.service.transaction import SEALED_CONTEXT, Transaction

_BINDING = ("host", "inactive_host", "device_id", "device_owner", "vnic_type", "profile")
_KINDS: Mapping[str, Table] = {
    "network": model.networks,
    "router": model.routers,
    "port": model.ports,
    "floating ip": model.floating_ips,
    "loadbalancer": model.balancers,
}
_DELETED = "It was deleted since, and hosts create it again. If unused: openstack KIND delete {id}"
_CREATED = (
    "It was created since. Hosts may keep it until they reboot (atoll net drift), and its "
    "addresses may be assigned again. Create it again if it is needed."
)


async def after_restore(restoration: Restoration) -> Sequence[Difference]:
    """Make the restored ports match their guests."""
    return await restoration.merge(_merge, restoration)


def _merge(merge: Merge, restoration: Restoration) -> list[Difference]:
    secret = ClusterSecret(restoration.data, merge.world)
    sealer = Sealer(secret, SEALED_CONTEXT, merge.world.random)
    tx = merge.transaction(Transaction, sealer=sealer, epoch=0)  # only documents have an epoch
    needed = [port for port in merge.created(model.ports) if port["id"] in restoration.in_use]
    for port in needed:
        with suppress(IntegrityError), merge.restored.begin_nested():  # it is then reported
            _keep_port(merge, tx, port)
    moved = merge.keep_columns(model.ports, *_BINDING, where=_is_users)
    tx.touch("network", *(port["network_id"] for port in (*needed, *moved)))
    commit_changes(tx)
    report = []
    for kind, table in _KINDS.items():
        deleted, created = merge.deleted(table), merge.created(table)
        advice = _DELETED.replace("KIND", kind)
        report += differences(kind, filter(_is_users, deleted), Fate.TABLES, advice)
        report += differences(kind, filter(_is_users, created), Fate.HOSTS, _CREATED)
    return report


def _keep_port(merge: Merge, tx: Transaction, port: Json) -> None:
    """Insert a newer port; raises IntegrityError if its subnet is missing or its address taken."""
    has_policy = tx.find(model.qos_policies, port["qos_policy_id"])
    policy_id = port["qos_policy_id"] if has_policy else None
    tx.insert(model.ports, **port | {"qos_policy_id": policy_id, "wanted_revision": 0})
    addresses = model.fixed_ips.select().filter_by(port_id=port["id"])
    for address in merge.newest.execute(addresses).mappings():
        tx.insert(model.fixed_ips, **address)
    merge.keep_rows(model.port_groups, lambda row: row["port_id"] == port["id"])


def _is_users(row: Mapping[str, object]) -> bool:
    """Return whether a row is not a port that belongs to a router or another network resource."""
    return row.get("device_owner") not in SERVICE_OWNERS
