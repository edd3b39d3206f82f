"""Passes a guest's taps to the compute agent once their rules are in place.

An agent that is a unit of its own also takes everything back when the cloud is told to go.
"""

from __future__ import annotations

import errno
import json
import os
import struct
from collections.abc import Callable, Collection
from pathlib import Path

import trio
from trio.socket import SocketType

from atoll.log import get_logger
from atoll.world import World
from net.agent.agent import Agent
from net.agent.report import Plugged
from net.metadata.wire import send
from net.protocol.taps import PACKET_SIZE_BYTES_MAX, WITHDRAW

ASKERS_MAX = 1000
BACKLOG = 128
BUSY_DELAY_S = 0.05
OPEN_DEADLINE_S = 10
DEADLINE_S_MAX = 600
_CREDENTIALS = struct.Struct("3i")  # process, user, group

log = get_logger()


async def hand_out_taps(
    path: Path,
    agent: Agent,
    users: Collection[int],
    world: World,
    remove: Callable[[], None] | None = None,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Answer whoever asks for taps, for ever.

    Args:
        agent: knows which ports are ready.
        users: ids of those that may have taps.
        world: its threads.
        remove: removes what is on the host when the agent is asked to withdraw; without it, the
            agent refuses to.
        task_status: started once one can ask.
    """
    path.unlink(missing_ok=True)
    limit = trio.CapacityLimiter(ASKERS_MAX)
    with trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_SEQPACKET) as listener:
        await listener.bind(str(path))
        path.chmod(0o666)  # who may have something is known by the peer's user
        listener.listen(BACKLOG)
        task_status.started()
        async with trio.open_nursery() as nursery:
            while True:
                connection, _ = await listener.accept()
                nursery.start_soon(_serve, connection, agent, users, world, remove, limit)


async def _serve(
    connection: SocketType,
    agent: Agent,
    users: Collection[int],
    world: World,
    remove: Callable[[], None] | None,
    limit: trio.CapacityLimiter,
) -> None:
    """Answer one request."""
    with connection:
        try:
            raw = connection.getsockopt(
                trio.socket.SOL_SOCKET, trio.socket.SO_PEERCRED, _CREDENTIALS.size
            )
            _, user, _ = _CREDENTIALS.unpack(raw)
            if user not in users:
                log.warning("somebody who may not have it asks for a tap", user=user)
                with trio.move_on_after(1):  # closing before the request is read loses the answer
                    await connection.recv(PACKET_SIZE_BYTES_MAX)
                await _refuse(connection, f"User {user} may have no taps.")
                return
            async with limit:
                await _answer(connection, agent, world, remove)
        except OSError as error:
            log.warning("a tap was not handed out", reason=str(error))


async def _answer(
    connection: SocketType, agent: Agent, world: World, remove: Callable[[], None] | None
) -> None:
    with trio.move_on_after(DEADLINE_S_MAX):
        try:
            asked = json.loads(await connection.recv(PACKET_SIZE_BYTES_MAX))
            if remove is not None and asked == WITHDRAW:
                await agent.withdraw(remove)
                await connection.send(b"{}")
                return
            if "inspect" in asked:
                rows = await agent.inspect(asked["inspect"])
                with os.fdopen(os.memfd_create("rows"), "w") as file:  # too large for a packet
                    json.dump(rows, file)
                    file.seek(0)
                    await send(connection, {}, [file.fileno()])
                return
            id_, deadline_s = str(asked["port"]), min(float(asked["deadline_s"]), DEADLINE_S_MAX)
        except (KeyError, TypeError, ValueError):
            await _refuse(connection, "This is no request for a tap.")
            return
        reason = ""
        with trio.move_on_after(deadline_s):
            port = await agent.port(id_)
            reason = f"Somebody else holds the tap of port {id_}."
            fd = await _open(port, world)
            try:
                await send(connection, {"mac": port.mac, "mtu": port.mtu}, [fd])
            finally:
                os.close(fd)
            return
        await _refuse(connection, reason or agent.why_not(id_))


async def _open(port: Plugged, world: World) -> int:
    """Return the end of a tap, once nobody else holds it: a guest that ends takes a moment."""
    from net.agent.netns import inside  # where there is a port, the kernel was reached for
    from net.agent.tuntap import open_tap

    while True:
        try:
            # Shielded, as a descriptor that comes too late would stay open.
            with trio.CancelScope(shield=True, deadline=trio.current_time() + OPEN_DEADLINE_S):
                return await world.threads.run(inside, port.namespace, lambda: open_tap(port.tap))
            raise TimeoutError(f"the kernel does not open {port.tap}")
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
        await trio.sleep(BUSY_DELAY_S)


async def _refuse(connection: SocketType, reason: str) -> None:
    await connection.send(json.dumps({"error": reason}).encode())
