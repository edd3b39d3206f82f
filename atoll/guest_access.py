"""The addresses at which guests reach their own cloud, and how the cloud recognizes them.

The addresses are the same in every cloud, so a URL that a guest has stored stays valid. On each
host, the metadata server relays them to wherever the cloud listens (`net.metadata.cloud_relay`).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final
from urllib.parse import urlsplit
from zlib import crc32

from atoll.catalog import CatalogEndpoint

ADDRESS: Final = "169.254.169.254"
STORE: Final = "storage"
SERVICES_PORT: Final = 5000
STORE_PORT: Final = 8080
PORTS: Final = (SERVICES_PORT, STORE_PORT)
SERVICES_HOST: Final = f"{ADDRESS}:{SERVICES_PORT}"
"""The `Host` header of a guest's request to a service."""

_RELAY_PREFIX: Final = "127.254."
_GUEST_PREFIX: Final = "169.254."


def guest_url(name: str) -> str:
    """Return the URL at which guests reach a service, or the store for "storage"."""
    return f"http://{ADDRESS}:{STORE_PORT}" if name == STORE else f"http://{SERVICES_HOST}/{name}"


def guest_catalog(catalog: Iterable[CatalogEndpoint], store_url: str) -> dict[str, str]:
    """Return the guests' URL for each URL that the cloud itself enters into the catalogue."""
    urls: dict[str, str] = {}
    for place in catalog:
        parts = urlsplit(place.url)
        is_store = f"{parts.scheme}://{parts.netloc}" == store_url
        url = f"http://{ADDRESS}:{STORE_PORT if is_store else SERVICES_PORT}{parts.path}"
        urls |= {one: url for one in (place.url, place.public_url, place.admin_url) if one}
    return urls


def relay_source(network_id: str) -> str:
    """Return the loopback address from which a network's connections are relayed.

    It depends on the network, so that one tenant's failed logins do not throttle another's.
    """
    high, low = divmod(crc32(network_id.encode()) % 2**16, 2**8)
    return f"{_RELAY_PREFIX}{high}.{low}"


def client_address(peer: str) -> str:
    """Return the address that applications see for a peer: link-local if it is a relayed guest.

    So no rule for loopback applies to guests. Only a local process can connect from the relay's
    addresses, and it gains nothing by that.
    """
    return _GUEST_PREFIX + peer[len(_RELAY_PREFIX) :] if peer.startswith(_RELAY_PREFIX) else peer
