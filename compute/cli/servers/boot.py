"""Waits for the first boot of a new server."""

from __future__ import annotations

from contextlib import aclosing, suppress
from typing import Final

import trio

from atoll.client.launch import Resource
from atoll.console import Progress
from atoll.errors import OperatorError
from atoll.world import Network
from compute.cli.servers.cloud import POLL_S, Cloud, address_of
from compute.cli.servers.inputs import Notify
from compute.cli.servers.login import USER, learn_from_console

PROBE_DEADLINE_S: Final = 5.0
REPORT_GRACE_S: Final = 10.0
"""How long after SSH is up a guest may take to send its first report. Some images send none."""
SSH_GRACE_S: Final = 20.0
"""How long after the first boot SSH may take to answer."""


async def wait_for_first_boot(
    cloud: Cloud, server: Resource, timeout_s: float, bar: Progress, notify: Notify
) -> Resource:
    """Return the server once it has booted, and record its user and host keys.

    On cancel: the server keeps booting.

    Raises:
        OperatorError: the first boot failed or took too long.
    """
    with trio.move_on_after(timeout_s) as deadline:
        server = await _wait_for_report(cloud, server, bar)
    if deadline.cancelled_caught:
        raise OperatorError(f"the first boot did not finish within {timeout_s:g} s; see --timeout")
    address = address_of(server)
    with trio.move_on_after(SSH_GRACE_S) as deadline:
        while not await answers_ssh(cloud.world.network, address):
            await trio.sleep(POLL_S)
    if deadline.cancelled_caught:
        notify(f"The server has booted, but this machine cannot reach SSH at {address}.")
    user = await learn_from_console(cloud, server)
    if user and user != server["metadata"].get(USER):  # user data can name another one
        path, body = f"servers/{server['id']}/metadata", {"metadata": {USER: user}}
        server = {**server, **await cloud.compute("POST", path, body)}
    return server


async def _wait_for_report(cloud: Cloud, server: Resource, bar: Progress) -> Resource:
    ssh_since_s = None
    while current := await cloud.server(server["id"]):
        state = (current["atoll:first_boot"] or {}).get("state")
        if state == "failed" or current["status"] == "ERROR":
            raise OperatorError(current["fault"]["message"])
        if state == "done":
            return current
        if current["status"] == "SHUTOFF":
            raise OperatorError("the server shut down during its first boot")
        if state == "running":
            bar.update(f"Configuring {server['name']}")
        elif ssh_since_s is not None:
            if trio.current_time() - ssh_since_s >= REPORT_GRACE_S:
                return current
        elif await answers_ssh(cloud.world.network, address_of(current)):
            ssh_since_s = trio.current_time()
        await trio.sleep(POLL_S)
    raise OperatorError("the server was deleted during its first boot")


async def answers_ssh(network: Network, address: str) -> bool:
    """Return whether an SSH server answers at an IP address."""
    host = f"[{address}]" if ":" in address else address
    with trio.move_on_after(PROBE_DEADLINE_S), suppress(OSError):
        async with aclosing(await network.connect(f"{host}:22")) as stream:
            return (await stream.receive()).startswith(b"SSH-")
    return False
