"""Moves a server off a compute host through the compute API, for the CLI and the dashboard."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final

import trio

from atoll.errors import OperatorError

MOVE_S: Final = 3900.0
"""A live migration gives up after an hour."""
POLL_S: Final = 0.3

Request = Callable[[str, str, object], Awaitable[Any]]
"""Sends a method, a path below the compute API's root and a body; returns the response's body."""


def move_action(status: str, *, is_host_up: bool) -> str:
    """Return the name of the action that takes a server in this status off its host."""
    if status == "SHELVED":
        return "shelveOffload"
    if not is_host_up:
        return "evacuate"
    return "migrate" if status == "SHUTOFF" else "os-migrateLive"


async def move_server(request: Request, server_id: str, host: str, *, is_host_up: bool) -> str:
    """Move a server off a host, and return its new host; empty if it has none.

    On cancel: a move that has begun continues, but a cold migration stays unconfirmed.

    Raises:
        OperatorError: the server is still on the host. Errors of `request` propagate.
    """
    path = f"servers/{server_id}"
    server = await _wait_until_idle(request, path)
    if server["OS-EXT-SRV-ATTR:host"] == host:  # otherwise, it has moved since it was listed
        action = move_action(server["status"], is_host_up=is_host_up)
        await request("POST", f"{path}/action", {action: {}})
        server = await _wait_until_idle(request, path)
        if server["OS-EXT-SRV-ATTR:host"] == host:
            fault = server.get("fault", {})
            raise OperatorError(fault.get("message", "the server is still on the host"))
        if server["status"] == "VERIFY_RESIZE":
            await request("POST", f"{path}/action", {"confirmResize": None})
    return str(server["OS-EXT-SRV-ATTR:host"] or "")


async def _wait_until_idle(request: Request, path: str) -> Any:
    """Wait until a server has no task state, and return it."""
    with trio.move_on_after(MOVE_S):
        while True:
            server = (await request("GET", path, None))["server"]
            if not server["OS-EXT-STS:task_state"]:
                return server
            await trio.sleep(POLL_S)
    raise OperatorError(f"the server is still busy after {MOVE_S:g} s")
