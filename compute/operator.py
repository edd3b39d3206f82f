"""The API of servers as the operator's commands use it, and how they empty a host."""

from __future__ import annotations

import json
import os
import shlex
import ssl
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

import trio

from atoll.errors import OperatorError
from storage.data_folder import StorageFolder

VERSION = "2.87"
"""The last one that shows the sizes of hypervisors."""
ANSWER_S, MOVE_S, LOOK_S = 60.0, 3900.0, 0.3


class Operator:
    """The administrator of a data folder's credentials.env, or else of the environment."""

    def __init__(self, data: Path) -> None:
        """Log in.

        Raises:
            OperatorError: there are no credentials, or the cloud does not take them.
        """
        path = StorageFolder(data.absolute()).credentials
        words = shlex.split(path.read_text()) if path.exists() else []
        told = dict(word.split("=", 1) for word in words if "=" in word)
        self._told = told if "OS_PASSWORD" in told else dict(os.environ)
        if (
            not {"OS_AUTH_URL", "OS_USERNAME", "OS_PASSWORD", "OS_PROJECT_NAME"}
            <= self._told.keys()
        ):
            raise OperatorError(f"neither {path} nor the environment names an administrator")
        trust = ssl.create_default_context(cafile=self._told.get("OS_CACERT"))
        self._opener = build_opener(ProxyHandler({}), HTTPSHandler(context=trust))
        self._token = ""
        self._url = self._log_in()

    def _log_in(self) -> str:
        """Have a new token; return where servers are served."""
        told = self._told

        def named(kind: str, name: str) -> dict[str, object]:
            return {
                "name": told[name],
                "domain": {"id": told.get(f"OS_{kind}_DOMAIN_ID", "default")},
            }

        user = {**named("USER", "OS_USERNAME"), "password": told["OS_PASSWORD"]}
        identity = {"methods": ["password"], "password": {"user": user}}
        auth = {"identity": identity, "scope": {"project": named("PROJECT", "OS_PROJECT_NAME")}}
        token = self._send("POST", f"{told['OS_AUTH_URL']}/auth/tokens", {"auth": auth})["token"]
        for service in token["catalog"]:
            for place in service["endpoints"]:
                if (service["type"], place["interface"]) == (
                    "compute",
                    told.get("OS_INTERFACE", "public"),
                ):
                    return str(place["url"])
        raise OperatorError("this cloud has no servers; see control.services")

    def _send(self, method: str, url: str, body: object) -> Any:
        headers = {
            "content-type": "application/json",
            "openstack-api-version": f"compute {VERSION}",
            "x-auth-token": self._token,
        }
        data = None if body is None else json.dumps(body).encode()
        request = Request(url, data, headers, method=method)  # noqa: S310 - the cloud's own address
        try:
            with self._opener.open(request, timeout=ANSWER_S) as answer:
                self._token = answer.headers.get("x-subject-token", self._token)
                return json.loads(answer.read() or "null")
        except HTTPError as error:
            with error:
                is_ours = error.headers.get_content_type() == "application/json"
                reason = next(iter(json.load(error).values()))["message"] if is_ours else error
            raise OperatorError(str(reason)) from error
        except OSError as error:
            raise OperatorError(f"the cloud does not answer at {url}: {error}") from error

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Return what an operation below /v2.1 answers; raises OperatorError."""
        return self._send(method, f"{self._url}/{path}", body)

    def listing(self, path: str, name: str, **query: str) -> Iterator[dict[str, Any]]:
        """Yield all that a listing has, page by page."""
        pages = [f"{self._url}/{path}?{urlencode(query)}"]
        while pages:
            page = self._send("GET", pages.pop(), None)
            yield from page[name]
            pages += [link["href"] for link in page.get(f"{name}_links", ())]

    def drain(self, host: str, tell: Callable[[str], object]) -> None:
        """Disable a host and move its servers away, one after the other.

        Raises:
            OperatorError: there is no such host, or some servers stay.
        """
        service = next(self.listing("os-services", "services", host=host), None)
        if service is None:
            raise OperatorError(f"there is no host {host}")
        off = {"status": "disabled", "disabled_reason": "drained"}
        self.ask("PUT", f"os-services/{service['id']}", off)
        left, there = 0, partial(self.listing, "servers", "servers", host=host, all_tenants="1")
        for server in [*there(), *there(status="SOFT_DELETED")]:
            self._log_in()  # a move may outlast a token
            try:
                outcome = self._move(f"servers/{server['id']}", host, service["state"] == "up")
            except OperatorError as error:
                left, outcome = left + 1, f"stays: {error}"
            tell(f"{server['id']}  {server['name']}  {outcome}")
        if left:
            raise OperatorError(f"{host} is disabled, and still has {left} of its servers")

    def _move(self, path: str, host: str, is_up: bool) -> str:
        status = trio.run(self._settled, path)["status"]
        if status == "SHELVED":
            action = "shelveOffload"
        elif not is_up:
            action = "evacuate"
        else:
            action = "migrate" if status == "SHUTOFF" else "os-migrateLive"
        self.ask("POST", f"{path}/action", {action: {}})
        server = trio.run(self._settled, path)
        if (now := server["OS-EXT-SRV-ATTR:host"]) == host:
            raise OperatorError(server.get("fault", {}).get("message", "it came back"))
        if server["status"] == "VERIFY_RESIZE":
            self.ask("POST", f"{path}/action", {"confirmResize": None})
        return f"is on {now or 'no host'}"

    async def _settled(self, path: str) -> Any:
        """Return a server once nothing is being done to it."""
        with trio.move_on_after(MOVE_S):
            while True:
                server = (await trio.to_thread.run_sync(self.ask, "GET", path))["server"]
                if not server["OS-EXT-STS:task_state"]:
                    return server
                await trio.sleep(LOOK_S)
        raise OperatorError(f"it is still busy after {MOVE_S:g} s")
