"""The process of the `tls` role, which terminates TLS for the control process.

Control accepts a client, and sends its socket here over a Unix connection. After the handshake that
connection carries the plain text. So control can lend it like any other (`atoll.http.loan`), and
never encrypts a byte. Control's limits and timeouts apply: a relay ends with its connection.
"""

from __future__ import annotations

import os
import socket
import ssl
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from atoll.config import ServerSettings
from atoll.crypto.certificates import Certificates
from atoll.data_folder import DataFolder
from atoll.http import Limits, tls_context
from atoll.jobs.wire import receive_message, send_message, serve_own_user
from atoll.roles import RoleContext
from atoll.world.unix_address import unix_address

SOCKET: Final = "tls.sock"
"""Below a node's folder `run`."""
PIECE_SIZE_BYTES: Final = 2**17
_RETRY_S: Final = 0.05
_GONE: Final = (OSError, trio.BrokenResourceError, trio.TooSlowError)


def certificates_of(context: RoleContext) -> Certificates | None:
    """Return what clients are shown, if TLS is on; raises RefusedError if that cannot be used."""
    server = context.config[ServerSettings]
    if server.tls_certificate is None or server.tls_key is None:
        return None
    files = server.tls_certificate, server.tls_key
    return Certificates(partial(tls_context, *files), files, context.world.clock)


async def terminate(data: Path, client: socket.socket) -> tuple[socket.socket, int]:
    """Return a socket with a client's plain text, and the version of its TLS.

    It waits while the role restarts. On cancel: the client is dropped.

    Raises:
        OSError: the handshake failed.
    """
    with ExitStack() as stack, trio.socket.socket(socket.AF_UNIX) as plain:
        while True:
            with suppress(OSError), unix_address(DataFolder(data).run / SOCKET) as address:
                await plain.connect(address)
                break
            await trio.sleep(_RETRY_S)
        await send_message(plain, None, [client.fileno()])
        version, _ = await receive_message(plain, stack)
        return socket.socket(fileno=plain.detach()), version


async def main(context: RoleContext) -> None:
    """Relay until stopped, and then until the last answers of control are out.

    Raises:
        RefusedError: the certificate cannot be used.
    """
    serve = partial(_serve, certificates_of(context), context.config[Limits])
    path = DataFolder(context.data).run / SOCKET
    async with trio.open_nursery() as relays, trio.open_nursery() as accepting:
        await accepting.start(serve_own_user, context.world, path, serve, relays)
        context.ready()
        await context.stopping.wait()
        accepting.cancel_scope.cancel()
        relays.cancel_scope.relative_deadline = context.config[Limits].linger_timeout_s


async def _serve(
    certificates: Certificates | None, limits: Limits, plain: trio.socket.SocketType
) -> None:
    with suppress(*_GONE), ExitStack() as stack:
        with trio.fail_after(limits.tls_handshake_timeout_s), ExitStack() as received:
            _, descriptors = await receive_message(plain, received)
            if not descriptors or certificates is None:  # the kernel drops what has no room
                return
            sock = stack.enter_context(trio.socket.socket(fileno=os.dup(descriptors[0])))
            client = trio.SSLStream(trio.SocketStream(sock), certificates(), server_side=True)
            await client.do_handshake()
            await send_message(plain, int(ssl.TLSVersion[client.version().replace(".", "_")]))
        await _relay(client, trio.SocketStream(plain), limits)


async def _relay(client: trio.abc.Stream, plain: trio.SocketStream, limits: Limits) -> None:
    """Pass bytes both ways until control has said all, or the client takes no more."""
    patience_s = limits.stall_timeout_s + PIECE_SIZE_BYTES / limits.transfer_bytes_per_s_min

    async def pass_requests() -> None:
        with suppress(*_GONE):
            while data := await client.receive_some(PIECE_SIZE_BYTES):
                await plain.send_all(data)
        with suppress(*_GONE):
            await plain.send_eof()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pass_requests)
        try:
            while data := await plain.receive_some(PIECE_SIZE_BYTES):
                with trio.fail_after(patience_s):
                    await client.send_all(data)
            # This fails unless control lingers: it has answered, and reads what still comes.
            await plain.socket.send(b"")
            nursery.cancel_scope.relative_deadline = limits.linger_timeout_s
        except _GONE:
            nursery.cancel_scope.cancel()
    with trio.move_on_after(limits.linger_timeout_s):
        await client.aclose()
