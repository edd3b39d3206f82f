"""Decides who may scrape a node's metrics."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from hmac import compare_digest
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any

from atoll.config import MetricsSettings
from atoll.errors import RefusedError
from atoll.text_files import decode_text
from atoll.world import Disk, DiskError
from atoll.world.small_file import FileTooLargeError, read_file

_TOKEN = re.compile(rb"[A-Za-z0-9._~+/=-]{16,}")
_TOKEN_FILE_BYTES_MAX = 1024


class ScrapeAccess:
    """Allows this machine, the listed networks, and whoever presents the bearer token."""

    def __init__(self, networks: Iterable[str] = (), token: bytes = b"") -> None:
        """Take the allow-list and the token; an empty token allows nobody."""
        self._networks = tuple(map(ip_network, networks))
        self._token = token

    def allows(self, scope: Mapping[str, Any]) -> bool:
        """Return whether to answer the request with this ASGI scope."""
        client, server = scope.get("client"), scope.get("server")
        if client is None:  # a Unix socket
            return True
        address = _address(client[0])
        # A local connection to one of the machine's addresses comes from that same address.
        if address.is_loopback or (server is not None and client[0] == server[0]):
            return True
        return any(address in one for one in self._networks) or self._has_token(scope["headers"])

    def _has_token(self, headers: Iterable[tuple[bytes, bytes]]) -> bool:
        scheme, _, token = dict(headers).get(b"authorization", b"").partition(b" ")
        is_bearer = scheme.lower() == b"bearer"
        return is_bearer and bool(self._token) and compare_digest(token.strip(), self._token)


def _address(host: str) -> IPv4Address | IPv6Address:
    address = ip_address(host.partition("%")[0])
    return getattr(address, "ipv4_mapped", None) or address


def read_access(settings: MetricsSettings, disk: Disk) -> ScrapeAccess:
    """Return the access rules of the settings.

    Raises:
        RefusedError: the token file cannot be read, or holds no valid token.
    """
    path = settings.token_file
    if path is None:
        return ScrapeAccess(settings.allowed_networks)
    try:
        text = decode_text(read_file(disk, path, _TOKEN_FILE_BYTES_MAX))
        token = text.strip().encode(errors="replace")
    except (OSError, DiskError, FileTooLargeError, ValueError) as error:
        raise RefusedError(f"metrics.token_file: cannot read {path}: {error}") from error
    if not _TOKEN.fullmatch(token):
        raise RefusedError(
            f"metrics.token_file: {path} must hold one token of at least 16 letters, digits or "
            "characters of ._~+/=-"
        )
    return ScrapeAccess(settings.allowed_networks, token)
