"""Compute hosts as resource providers, and their allocations by consumer."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from sqlalchemy import ColumnElement, select

from compute.errors import NotFoundError
from compute.model.rows import HostRow
from compute.protocol.hardware import SECURE_BOOT, TPM
from compute.service.hosts import aggregates, hosts
from compute.service.hosts.allocations import ALLOCATIONS
from compute.service.hosts.hosts import HOSTS
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

VCPU, MEMORY_MB = "VCPU", "MEMORY_MB"
RESOURCE_CLASSES: Final = (VCPU, MEMORY_MB, "DISK_GB")
"""No host has an inventory of DISK_GB, because servers' disks are volumes."""

_DISABLED, _ISO = "COMPUTE_STATUS_DISABLED", "COMPUTE_IMAGE_TYPE_ISO"
_NODE = "COMPUTE_NODE"
_OF_DEVICE: Final = {
    SECURE_BOOT: "COMPUTE_SECURITY_UEFI_SECURE_BOOT",
    TPM: "COMPUTE_SECURITY_TPM_2_0",
    **{bus: f"COMPUTE_STORAGE_BUS_{bus.upper()}" for bus in ("ide", "sata", "scsi")},
    **{nic: f"COMPUTE_NET_VIF_MODEL_{nic.upper()}" for nic in ("e1000", "e1000e", "rtl8139")},
}
TRAITS: Final = tuple(sorted((_DISABLED, _ISO, _NODE, *_OF_DEVICE.values())))
"""The standard traits (https://docs.openstack.org/os-traits/) that a host can have here."""


class Inventory(NamedTuple):
    """A host's supply of one resource class. `capacity` is what the scheduler may allocate."""

    total: int
    reserved: int
    capacity: int
    used: int

    @property
    def allocation_ratio(self) -> float:
        """The overcommit ratio that is in force."""
        return self.capacity / ((self.total - self.reserved) or 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class Provider:
    """A compute host. Its UUID is that of Nova's hypervisor."""

    uuid: str
    name: str
    inventories: Mapping[str, Inventory]
    traits: frozenset[str]
    aggregates: frozenset[str]

    def has_capacity(self, resource_class: str, amount: int) -> bool:
        """Return whether an amount of a resource class is still free."""
        inventory = self.inventories.get(resource_class)
        return inventory is not None and inventory.used + amount <= inventory.capacity


class Allocation(NamedTuple):
    """A server's resources on one host. A server that is moving has two allocations."""

    server_id: str
    project_id: str
    user_id: str
    provider_uuid: str
    resources: dict[str, int]


def list_providers(tx: Transaction, *conditions: ColumnElement[bool]) -> list[Provider]:
    """Return the providers of the hosts that meet the conditions, oldest first."""
    memberships: dict[str, set[str]] = {}
    for aggregate in aggregates.list_aggregates(tx):
        for name in aggregate["hosts"]:
            memberships.setdefault(name, set()).add(aggregate["id"])
    return [
        Provider(
            uuid=host["id"],
            name=host["name"],
            inventories=_inventories(host),
            traits=_traits(host),
            aggregates=frozenset(memberships.get(host["name"], ())),
        )
        for host in hosts.list_hosts(tx, *conditions)
    ]


def get(tx: Transaction, uuid: str) -> Provider:
    """Return a provider; raises `NotFoundError`."""
    for provider in list_providers(tx, HOSTS.c.id == uuid):
        return provider
    raise NotFoundError(f"No resource provider with uuid {uuid[:64]} found.")


def list_allocations(tx: Transaction, *conditions: ColumnElement[bool]) -> list[Allocation]:
    """Return the allocations that meet conditions on their servers and hosts."""
    query = (
        select(ALLOCATIONS, SERVERS.c.project_id, SERVERS.c.user_id, HOSTS.c.id)
        .join_from(ALLOCATIONS, SERVERS)
        .join(HOSTS, HOSTS.c.name == ALLOCATIONS.c.host)
        .where(*conditions)
    )
    return [
        Allocation(
            server_id=row["server_id"],
            project_id=row["project_id"],
            user_id=row["user_id"],
            provider_uuid=row["id"],
            resources={VCPU: row["vcpus"], MEMORY_MB: row["memory_mib"]},
        )
        for row in tx.rows(query)
    ]


def usages_of(tx: Transaction, project_id: str, user_id: str | None) -> dict[str, int]:
    """Return the sums of a project's allocations, optionally only those of one user."""
    of_user = () if user_id is None else (SERVERS.c.user_id == user_id,)
    sums: Counter[str] = Counter()
    for allocation in list_allocations(tx, SERVERS.c.project_id == project_id, *of_user):
        sums.update(allocation.resources)
    return dict(sums)


def _inventories(host: HostRow) -> dict[str, Inventory]:
    processors, memory_mib = host["facts"]["vcpus"], host["facts"]["memory_mib"]
    return {
        VCPU: Inventory(processors, 0, host["vcpus"], host["vcpus_used"]),
        MEMORY_MB: Inventory(
            memory_mib, memory_mib - host["memory_mib"], host["memory_mib"], host["memory_used_mib"]
        ),
    }


def _traits(host: HostRow) -> frozenset[str]:
    capabilities = hosts.capabilities_of(host["facts"])
    devices = capabilities.devices if capabilities else ()
    has = {
        _NODE: True,
        **{trait: device in devices for device, trait in _OF_DEVICE.items()},
        _ISO: host["facts"].get("has_cd_drive", False),
        _DISABLED: not host["is_enabled"],
    }
    return frozenset(trait for trait, is_present in has.items() if is_present)
