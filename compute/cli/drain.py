"""A compute API client for the operator's commands, and the procedure that drains a host."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import trio

from atoll.client.drain import move_server
from atoll.client.session import CloudError, Session, read_credentials
from atoll.console import printable
from atoll.data_folder import DataFolder
from atoll.errors import NotRunningError, OperatorError
from atoll.supervisor.lock import holder
from atoll.world import real_world
from storage.data_folder import StorageFolder

VERSION = "2.87"
"""The last microversion that shows hypervisors' capacity."""
TIMEOUT_S = 60.0


class Operator:
    """An administrator's session, from credentials.env or else from the environment."""

    def __init__(self, data: Path) -> None:
        """Log in.

        Raises:
            OperatorError: the credentials are missing or rejected.
        """
        path = StorageFolder(data.absolute()).credentials
        is_running = holder(DataFolder(data).lock) is not None
        stored = read_credentials(path) if path.exists() else {}
        variables = stored if "OS_PASSWORD" in stored else os.environ
        if "OS_AUTH_URL" not in variables:
            if not is_running:
                raise NotRunningError(data)
            raise OperatorError(f"neither {path} nor the environment names an administrator")
        self._session = Session(real_world(), variables, timeout_s=TIMEOUT_S)
        try:
            trio.run(self._session.log_in)
        except CloudError as error:
            if variables is stored and not is_running and not error.status:
                raise NotRunningError(data) from error
            raise
        self._url = self._session.endpoint("compute")

    async def _request(self, method: str, url: str, body: object = None) -> Any:
        headers = {"OpenStack-API-Version": f"compute {VERSION}"}
        return await self._session.request(method, url, body, headers)

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Send a request to a path below /v2.1, and return the body; raises OperatorError."""
        return trio.run(self._request, method, f"{self._url}/{path}", body)

    def listing(self, path: str, name: str, **query: str) -> Iterator[dict[str, Any]]:
        """Yield all entries of a listing, following its pagination links."""
        pages = [f"{self._url}/{path}?{urlencode(query)}"]
        while pages:
            page = trio.run(self._request, "GET", pages.pop())
            yield from page[name]
            pages += [link["href"] for link in page.get(f"{name}_links", ())]

    def drain(self, host: str, echo: Callable[[str], object]) -> None:
        """Disable a host and move its servers away, one at a time.

        Raises:
            OperatorError: the host does not exist, or some servers could not be moved.
        """
        service = next(self.listing("os-services", "services", host=host), None)
        if service is None:
            raise OperatorError(f"there is no host {host}")
        off = {"status": "disabled", "disabled_reason": "drained"}
        self.request("PUT", f"os-services/{service['id']}", off)
        left, on_host = 0, partial(self.listing, "servers", "servers", host=host, all_tenants="1")
        for server in [*on_host(), *on_host(status="SOFT_DELETED")]:
            try:
                outcome = trio.run(self._move, server["id"], host, service["state"] == "up")
            except OperatorError as error:
                left, outcome = left + 1, f"stays: {error}"
            echo(printable(f"{server['id']}  {server['name']}  {outcome}"))
        if left:
            raise OperatorError(f"{host} is disabled, and still has {left} of its servers")

    async def _move(self, server_id: str, host: str, is_up: bool) -> str:
        async def request(method: str, path: str, body: object) -> Any:
            return await self._request(method, f"{self._url}/{path}", body)

        now = await move_server(request, server_id, host, is_host_up=is_up)
        return f"is on {now or 'no host'}"
