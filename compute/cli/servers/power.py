"""Stops, starts and restarts servers."""

from __future__ import annotations

from typing import Final

import trio

from atoll.client.launch import Resource
from atoll.errors import OperatorError
from compute.cli.servers.cloud import POLL_S, Cloud

DEADLINE_S: Final = 600.0
_TASK: Final = "OS-EXT-STS:task_state"


async def switch(cloud: Cloud, server: Resource, verb: str) -> None:
    """Have a server "stop", "start" or "restart", and wait for it. On cancel: it may still do so.

    Raises:
        OperatorError: the cloud refused, or the server did not reach the state.
    """
    desired = "SHUTOFF" if verb == "stop" else "ACTIVE"
    if verb == "restart" and server["status"] == "SHUTOFF":
        verb = "start"
    if verb != "restart" and server["status"] == desired and not server[_TASK]:
        return
    body = {"reboot": {"type": "SOFT"}} if verb == "restart" else {f"os-{verb}": None}
    await cloud.compute("POST", f"servers/{server['id']}/action", body)
    with trio.move_on_after(DEADLINE_S):
        while (current := await cloud.server(server["id"])) and current[_TASK]:
            await trio.sleep(POLL_S / 2)
        if current is None:
            raise OperatorError("the server was deleted meanwhile")
        if current["status"] != desired:
            fault = (current.get("fault") or {}).get("message", "")
            raise OperatorError(f"the server is {current['status']} instead. {fault}".strip())
        return
    raise OperatorError(f"the server did not {verb} within {DEADLINE_S:g} s")
