"""Decides whether guests reach the cloud's APIs, and where each host relays them to."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from pathlib import Path

from atoll.bus.settings import BusSettings
from atoll.config import Config
from atoll.control.agents import host_name
from atoll.guest_access import SERVICES_PORT, STORE, STORE_PORT, guest_url
from atoll.registry import CONFIG_SECTIONS, load
from atoll.sql import DatabaseSettings
from net import model
from net.protocol.upstreams import Upstreams, node_upstreams
from net.protocol.values import Endpoint, Range
from net.service.hosts.scheduling import all_hosts
from net.service.ports import subnets_of
from net.service.transaction import Transaction

_TRUSTING = {
    "control": "trusted_proxies",
    "metrics": "allowed_networks",
    "swift": "operator_networks",
}
"""The settings that give clients more rights by their address, by section."""


def is_default(tx: Transaction) -> bool:
    """Return whether guests reach the cloud if the operator has not decided."""
    return not tx.count(model.progress, has_cloud_access=False)


@dataclass(frozen=True, slots=True)
class CloudAccess:
    """The guests' access to a cloud whose services run with these settings."""

    config: Config
    data: Path

    def upstreams(self, host: str) -> Upstreams:
        """Return the addresses to which a host relays its guests' connections."""
        return node_upstreams(self.config, self.data, is_local=host == host_name(self.config))

    def direct(self, tx: Transaction) -> list[Endpoint]:
        """Return the cloud's listening addresses to which guests may connect through a router.

        There they have an address of an external network or of a host. If the operator trusts
        such an address, guests must use the relay.
        """
        if self.config[DatabaseSettings].url and self.config[BusSettings].url:
            return []  # control processes answer in turn, and each would name its own address
        endpoints = []
        for upstream in node_upstreams(self.config, self.data, is_local=False).values():
            with suppress(ValueError):  # a host name
                endpoints.append((ip_address(upstream["host"]), upstream["port"]))
        trusted = [one for one in self._trusted() if not one.is_loopback]
        if trusted and any(one.overlaps(other) for one in _sources(tx) for other in trusted):
            return []
        return endpoints

    def _trusted(self) -> Iterator[Range]:
        for section, name in _TRUSTING.items():
            for text in getattr(self.config[load(CONFIG_SECTIONS[section])], name):
                yield ip_network(text, strict=False)

    def urls(self, names: Collection[str]) -> dict[str, str]:
        """Return the guests' URL for each of these services that can be relayed."""
        ports = self.upstreams(host_name(self.config))
        return {
            name: guest_url(name)
            for name in names
            if str(STORE_PORT if name == STORE else SERVICES_PORT) in ports
        }


def _sources(tx: Transaction) -> Iterator[Range]:
    """Yield the ranges from which the connections of guests arrive at a host."""
    yield from (ip_network(one["address"]) for one in all_hosts(tx).values() if one["address"])
    for network in tx.where(model.networks, is_external=True):
        yield from (ip_network(one["cidr"]) for one in subnets_of(tx, network["id"]))
