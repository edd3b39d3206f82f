"""Where a host relays its guests' connections to the cloud; see `atoll.guest_access`.

Control sends these beside the documents, under a key that older agents ignore.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TypeAlias, TypedDict

from atoll.config import Config, ServerSettings
from atoll.control.addresses import enabled_services, listening, uses_own_node
from atoll.control.location import has_home
from atoll.data_folder import DataFolder
from atoll.guest_access import SERVICES_PORT, STORE_PORT
from atoll.registry import SERVICES
from atoll.supervisor.node_list import read_nodes
from atoll.text_files import decode_text
from atoll.world.own_address import is_loopback, reachable

_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


class Upstream(TypedDict):
    """A listening address of the cloud.

    Attributes:
        is_local: whether it is on the relay's own host.
        certificate: the PEM certificate that it must present; None if it serves plain HTTP.
    """

    host: str
    port: int
    is_local: bool
    certificate: str | None


Upstreams: TypeAlias = Mapping[str, Upstream]
"""By the port to which guests connect, in decimal."""


def node_upstreams(config: Config, data: Path, *, is_local: bool) -> Upstreams:
    """Return this node's store and, if it runs or forwards to them, the services.

    Args:
        is_local: whether they are for this host's relay, or for another host's.
    """
    server, nodes = config[ServerSettings], read_nodes(DataFolder(data).nodes)
    addresses = {STORE_PORT: nodes[0].listen if nodes else server.listen}
    forwards = has_home(config) and uses_own_node(config)
    names = tuple(SERVICES) if forwards else enabled_services(config, SERVICES)
    for address in listening(config, SERVICES, names):
        addresses[SERVICES_PORT] = address
    certificate = _read_certificate(server.tls_certificate) if server.tls_certificate else None
    upstreams = {}
    for guest_port, address in addresses.items():
        host, _, port = (address if is_local else reachable(address)).rpartition(":")
        host = host.strip("[]")
        if is_local and ":" in host:
            continue  # IPv6 has no second loopback address by which to recognize guests
        if is_local or not is_loopback(host):
            upstreams[str(guest_port)] = Upstream(
                host="127.0.0.1" if host == "0.0.0.0" else host,  # noqa: S104 - only compared
                port=int(port),
                is_local=is_local,
                certificate=certificate,
            )
    return upstreams


def _read_certificate(path: Path) -> str:
    """Return the first certificate in a file, without any key; empty amid a renewal."""
    with suppress(OSError, ValueError):
        if match := _CERTIFICATE.search(decode_text(path.read_bytes())):
            return match[0]
    return ""
