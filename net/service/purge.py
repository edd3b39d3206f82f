"""Deletes all network resources of a project, in dependency order."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from atoll.failures import ConflictError
from atoll.sql.typed_table import RowT, TypedTable
from net import model
from net.model.rows import RouterRow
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
    """Delete a project's resources, except those that other projects still use. Idempotent."""

    def purge(table: TypedTable[RowT], remove: Callable[[Transaction, RowT], None]) -> None:
        for row in tx.where(table, project_id=project_id):
            with suppress(ConflictError):  # always raised before anything has changed
                remove(tx, row)

    purge(model.floating_ips, floating_ips.remove)
    purge(model.balancers, balancers.remove_all)
    purge(model.trunks, trunks.remove)
    purge(model.ndp_proxies, ndp.remove)
    purge(model.local_ips, local_ips.remove_all)
    purge(model.routers, _remove_router)
    purge(model.firewall_groups, firewall_groups.remove)
    purge(model.firewall_policies, policies.remove)
    purge(model.firewall_rules, rules.remove)
    purge(model.ports, ports.remove)
    purge(model.networks, networks.remove)
    purge(model.groups, groups.remove)
    purge(model.address_groups, address_groups.remove)
    purge(model.subnet_pools, pools.remove)
    purge(model.address_scopes, pools.remove_scope)
    purge(model.qos_policies, qos.remove)
    purge(model.metering_labels, metering.remove)
    purge(model.segment_ranges, segment_ranges.remove)
    purge(model.statefulness, statefulness.DEFAULTS.remove)


def _remove_router(tx: Transaction, row: RouterRow) -> None:
    if not any(
        tx.count(table, router_id=row["id"]) for table in (model.floating_ips, model.ndp_proxies)
    ):
        for port in routers.legs(tx, row["id"], INTERFACE):
            ports.discard(tx, port)
        routers.remove(tx, row)
