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
    """The cloud services and their addresses."""

    services: tuple[str, ...] | None = setting(
        None, "Names of the services to run. Defaults to all; an empty list runs only the store."
    )
    shared_services: tuple[str, ...] = setting(
        (), "Set by `atoll up --nodes N` for each node: the services that run beside the nodes."
    )
    agents: bool | None = setting(
        None,
        "Whether this node runs the compute, volume and network agents. Defaults to the roles "
        "that it joined with or, without those, to whether it runs services.",
    )
    listen: str = setting(
        "",
        "Address of the services, each under its own path (`/identity`, …). Defaults to port 5000 "
        "on the host of `server.listen`.",
        check=_address_error,
    )
    admin_listen: str = setting(
        "",
        "Separate address of the services for administrators, such as `10.0.0.1:5001`. If set, "
        "the role `admin` is ignored on all other addresses.",
        check=_address_error,
    )
    public_url: str = setting(
        "",
        "External URL of the services behind a proxy, such as `https://cloud.example.org`. The "
        "catalog's public endpoints use it. For the store, set `swift.storage_url`.",
        check=_url_error,
    )
    trusted_proxies: tuple[str, ...] = setting(
        ("127.0.0.1", "::1"),
        "Addresses and networks of proxies whose `X-Forwarded-Proto` and `X-Forwarded-Host` "
        "headers are trusted for links in responses.",
        check=networks_error,
    )
    policy_file: Path | None = setting(
        None,
        "TOML file that overrides the default permission rules (docs/dev/adding-a-service.md).",
    )
    cors_origins: tuple[str, ...] = setting(
        (), "Origins whose pages may call the services from a browser; `*` is any."
    )
