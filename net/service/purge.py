"""Deletes all that a project has, in the order in which things need each other."""

from __future__ import annotations

from contextlib import suppress

from atoll.failures import ConflictError
from atoll.json_types import Json
from net import model
from net.service import floating_ips, groups, networks, pools, ports, routers
from net.service.balancers import balancers
from net.service.extensions import (
    address_groups,
    local_ips,
    metering,
    ndp,
    qos,
    segment_ranges,
    statefulness,
    trunks,
)
from net.service.firewalls import groups as firewall_groups
from net.service.firewalls import policies, rules
from net.service.owners import INTERFACE
from net.service.transaction import Transaction


def purge_project(tx: Transaction, project_id: str) -> None:
    """Delete what a project has, but for what other projects still use. It may be repeated."""
    for table, remove in (
        (model.floating_ips, floating_ips.remove),
        (model.balancers, balancers.remove_all),
        (model.trunks, trunks.remove),
        (model.ndp_proxies, ndp.remove),
        (model.local_ips, local_ips.remove_all),
        (model.routers, _remove_router),
        (model.firewall_groups, firewall_groups.remove),
        (model.firewall_policies, policies.remove),
        (model.firewall_rules, rules.remove),
        (model.ports, ports.remove),
        (model.networks, networks.remove),
        (model.groups, groups.remove),
        (model.address_groups, address_groups.remove),
        (model.subnet_pools, pools.remove),
        (model.address_scopes, pools.remove_scope),
        (model.qos_policies, qos.remove),
        (model.metering_labels, metering.remove),
        (model.segment_ranges, segment_ranges.remove),
        (model.statefulness, statefulness.DEFAULTS.remove),
    ):
        for row in tx.where(table, project_id=project_id):
            with suppress(ConflictError):  # each of them refuses before it changes anything
                remove(tx, row)


def _remove_router(tx: Transaction, row: Json) -> None:
    if not any(
        tx.count(one, router_id=row["id"]) for one in (model.floating_ips, model.ndp_proxies)
    ):
        for port in routers.legs(tx, row["id"], INTERFACE):
            ports.discard(tx, port)
        routers.remove(tx, row)
