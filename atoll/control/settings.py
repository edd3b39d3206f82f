"""The settings of the control role."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from atoll.config.setting import setting
from atoll.config.settings import address_error, networks_error


def _address_error(address: str) -> str | None:
    return address_error(address) if address else None


def _url_error(url: str) -> str | None:
    if url and not re.fullmatch(r"https?://[^/?#@\s]+", url):
        return 'must be "https://host" or "https://host:port", without a path'
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class ControlSettings:
    """The services beside the store, and where clients reach them."""

    services: tuple[str, ...] | None = setting(
        None, "Names of the services to run; unset is all there are, none is the store alone."
    )
    agents: bool | None = setting(
        None,
        "Whether this node is a host, which runs the agents for servers, volumes and networks. "
        "Unset follows the roles that it joined with; a node with services is a host otherwise.",
    )
    listen: str = setting(
        "",
        "The address of all services, each below its name (`/identity`, …). Empty is port 5000, "
        "identity's in OpenStack, on the host of `server.listen`.",
        check=_address_error,
    )
    admin_listen: str = setting(
        "",
        "An address of their own for administrators, such as `10.0.0.1:5001`, with each service "
        "below its name: on all others the role `admin` counts for nothing.",
        check=_address_error,
    )
    public_url: str = setting(
        "",
        "Where clients reach all services from outside, such as `https://cloud.example.org`, if a "
        "proxy stands before them: the catalog's public endpoints lead there. The store's own is "
        "`swift.storage_url`.",
        check=_url_error,
    )
    trusted_proxies: tuple[str, ...] = setting(
        ("127.0.0.1", "::1"),
        "Addresses and networks of proxies whose `X-Forwarded-Proto` and `X-Forwarded-Host` count: "
        "links in answers follow them.",
        check=networks_error,
    )
    policy_file: Path | None = setting(
        None,
        "TOML file with rules that replace those of permissions (docs/dev/adding-a-service.md).",
    )
    cors_origins: tuple[str, ...] = setting(
        (), "Origins whose pages may call the services from a browser; `*` is any."
    )
