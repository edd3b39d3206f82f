"""Logs in as OpenStack's clients do, finds the ports that names stand for, and asks the API."""

from __future__ import annotations

import json
import ssl
from collections.abc import Mapping
from contextlib import aclosing, suppress
from ipaddress import ip_address
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from atoll.errors import OperatorError
from atoll.http.client import HttpClient, HttpFailedError
from atoll.world import World

TIMEOUT_S = 30.0


class Client:
    """A user of a cloud. Each method raises `OperatorError`; a cancel leaves nothing behind."""

    def __init__(self, environment: Mapping[str, str], world: World) -> None:
        self._settings = {
            name[3:].lower(): value
            for name, value in environment.items()
            if name.startswith("OS_") and value
        }
        self._world = world
        self._token = self._project_id = ""
        self._urls: dict[str, str] = {}

    async def log_in(self) -> None:
        """Get a token and the catalogue, by a password or an application credential."""
        try:
            url, auth = self._settings["auth_url"].rstrip("/").removesuffix("/v3"), self._auth()
        except KeyError as error:
            raise OperatorError(
                f"OS_{error.args[0].upper()} is not set; first run: . atoll-data/credentials.env"
            ) from error
        token = (await self._request(f"{url}/v3/auth/tokens", {"auth": auth}))["token"]
        self._project_id = token["project"]["id"]
        self._urls = {
            service["type"]: one["url"].rstrip("/")
            for service in token["catalog"]
            for one in service["endpoints"]
            if one["interface"] == self._settings.get("interface", "public")
            and self._settings.get("region_name") in (None, one["region"])
        }
        if "network" not in self._urls:
            raise OperatorError(
                "the catalogue has no network service for this region and interface"
            )

    async def check(
        self, source: str, destination: str, packet: Mapping[str, object], address: str | None
    ) -> Any:
        """Return the verdict; of servers with several ports, the one that gets furthest."""
        if _is_address(source):
            own = await self._ports(fixed_ips=f"ip_address={source}", project_id=self._project_id)
            senders = [one | {"ip_address": source} for one in _unique(source, own) or [{}]]
        else:
            senders = await self._named(source)
        receivers = (
            [{"ip_address": destination}]
            if _is_address(destination)
            else await self._named(destination)
        )
        url, chosen = (
            f"{self._urls['network']}/v2.0/reachability",
            {"ip_address": address} if address else {},
        )
        questions = [
            {"source": one | chosen, "destination": other, **packet}
            for one in senders
            for other in receivers
        ]
        verdicts = [
            (await self._request(url, {"reachability": one}))["reachability"] for one in questions
        ]
        return max(verdicts, key=lambda one: (bool(one["reachable"]), len(one["hops"])))

    async def _named(self, name: str) -> list[dict[str, str]]:
        """Return the ports of a server, or one port."""
        if not name:
            raise OperatorError("a server or port cannot be found by an empty name")
        found = await self._ports(id=name)
        if not found and "compute" in self._urls:
            servers = (await self._request(f"{self._urls['compute']}/servers"))["servers"]
            named = _unique(name, [one for one in servers if one["name"] == name])
            with suppress(OperatorError):  # it is neither the name nor the id of a server
                found = await self._attached(named[0]["id"] if named else name)
        elif not found:
            found = await self._ports(device_id=name)
        found = found or _unique(name, await self._ports(name=name))
        if not found:
            raise OperatorError(f"there is no port {name!r}, and no such server with a port")
        return found

    async def _attached(self, server_id: str) -> list[dict[str, str]]:
        """Return a server's ports. Their `device_id` would not do: any project can write it."""
        url = f"{self._urls['compute']}/servers/{quote(server_id, safe='')}/os-interface"
        found = (await self._request(url))["interfaceAttachments"]
        return [{"port_id": one["port_id"]} for one in found]

    async def _ports(self, **query: str) -> list[dict[str, str]]:
        found = await self._request(
            f"{self._urls['network']}/v2.0/ports?fields=id&{urlencode(query)}"
        )
        return [{"port_id": one["id"]} for one in found["ports"]]

    def _auth(self) -> dict[str, object]:
        told, method = self._settings, "application_credential"
        if f"{method}_id" in told:
            secret = {"id": told[f"{method}_id"], "secret": told[f"{method}_secret"]}
            return {"identity": {"methods": [method], method: secret}}
        user = {**self._who("user", "username"), "password": told["password"]}
        return {
            "identity": {"methods": ["password"], "password": {"user": user}},
            "scope": {"project": self._who("project", "project_name")},
        }

    def _who(self, kind: str, name: str) -> dict[str, object]:
        told = self._settings
        if f"{kind}_id" in told:
            return {"id": told[f"{kind}_id"]}
        domain = {
            key: told[f"{kind}_domain_{key}"]
            for key in ("id", "name")
            if f"{kind}_domain_{key}" in told
        }
        return {"name": told[name], "domain": domain or {"id": "default"}}

    async def _request(self, url: str, body: object = None) -> Any:
        headers = [("content-type", "application/json")] + [("x-auth-token", self._token)] * bool(
            self._token
        )
        method, data = ("POST", json.dumps(body).encode()) if body else ("GET", b"")
        try:
            parts = urlsplit(url)
            tls = (
                ssl.create_default_context(cafile=self._settings.get("cacert"))
                if parts.scheme == "https"
                else None
            )
            async with aclosing(HttpClient(self._world, url, TIMEOUT_S, tls)) as client:
                answer = await client.request(method, f"{parts.path}?{parts.query}", headers, data)
            told = json.loads(answer.body)
        except (HttpFailedError, OSError, ValueError) as error:
            raise OperatorError(f"{url}: {error}") from error
        if answer.status >= 300:
            reasons = (one.get("message") for one in told.values() if isinstance(one, dict))
            raise OperatorError(next(reasons, None) or f"{url}: status {answer.status}")
        self._token = answer.headers.get("x-subject-token", self._token)
        return told


def _unique(name: str, found: list[dict[str, str]]) -> list[dict[str, str]]:
    if len(found) > 1:
        raise OperatorError(f"{name!r} stands for {len(found)} servers or ports; give an id")
    return found


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True
