"""Entries of the service catalogue: a service's types and addresses."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import urlsplit


class CatalogEndpoint(NamedTuple):
    """An address of a service in the catalogue.

    Attributes:
        type: such as "object-store".
        name: such as "swift".
        url: with `$(project_id)s` in place of the project's id.
        public_url: address for clients outside the cloud; empty if it is the same.
        admin_url: address for administrators; empty if it is the same.
    """

    type: str
    name: str
    url: str
    public_url: str = ""
    admin_url: str = ""

    def at(self, interface: str) -> str:
        """Return the URL for "public", "internal" or "admin"."""
        return {"public": self.public_url, "admin": self.admin_url}.get(interface) or self.url


@dataclass(frozen=True, slots=True)
class CatalogEntry:
    """How clients find a service.

    Attributes:
        type: such as "block-storage" (https://service-types.openstack.org).
        name: the service name that clients expect, such as "cinder".
        path: below the service's address, such as "/v3/$(project_id)s"; it has no version if
            clients add the version themselves, as clients of image and network do.
        aliases: older types, such as "volumev3", under which it is also listed.
    """

    type: str
    name: str
    path: str = ""
    aliases: tuple[str, ...] = ()

    def places(
        self, url: str, public_url: str = "", admin_url: str = ""
    ) -> Iterator[CatalogEndpoint]:
        """Yield the service's catalogue entries, given its addresses."""
        public = f"{public_url}{self.path}" if public_url else ""
        admin = f"{admin_url}{self.path}" if admin_url else ""
        for type_ in (self.type, *self.aliases):
            yield CatalogEndpoint(type_, self.name, f"{url}{self.path}", public, admin)


class NodeUrls(NamedTuple):
    """Where the clients of one node reach the services and the store."""

    services: str
    store: str


def node_catalog(
    catalog: Iterable[CatalogEndpoint], store_url: str, node: NodeUrls
) -> dict[str, str]:
    """Return another node's URL for each of this node's own; configured public URLs stay."""
    urls = {}
    for place in catalog:
        parts = urlsplit(place.url)
        is_store = f"{parts.scheme}://{parts.netloc}" == store_url
        urls[place.url] = f"{node.store if is_store else node.services}{parts.path}"
    return urls
