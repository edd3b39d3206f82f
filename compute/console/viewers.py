"""Serves desktop VNC viewers. The password is a console token, and the user name is ignored.

RFB's own passwords have only eight characters, so this uses VeNCrypt: X509Plain if the cloud has a
certificate, otherwise Plain.
https://github.com/rfbproto/rfbproto/blob/master/rfbproto.rst#vencrypt
"""

from __future__ import annotations

import struct
from contextlib import suppress

import trio

from atoll.failures import Failure, ForbiddenError
from atoll.world import Stream
from atoll.world.tls import TlsContext, secure
from compute.console.proxy import Proxy
from compute.driver.interface import Console
from compute.driver.streams import Buffered, splice

LOGIN_DEADLINE_S = 120.0
_RFB = b"RFB 003.008\n"
_NONE, _VENCRYPT, _VENCRYPT_VERSION = b"\x01", b"\x13", b"\x00\x02"
_PLAIN, _X509_PLAIN = 256, 262
_FAILED = 1
_CREDENTIALS_SIZE_BYTES_MAX = 1024


async def serve_viewer(proxy: Proxy, tls: TlsContext | None, stream: Stream) -> None:
    """Authenticate a viewer, and relay its session until either side closes."""
    with suppress(OSError), trio.move_on_after(LOGIN_DEADLINE_S) as login:
        viewer = await _negotiate(Buffered(stream), tls)
        try:
            access = proxy.check(await _read_password(viewer), Console.VNC)
            if access is None:
                raise ForbiddenError("The console token is invalid or has expired.")
            async with proxy.open(access) as screen:
                await _expect(screen, _RFB)
                await screen.send(_RFB)
                await _expect(screen, b"\x01" + _NONE)
                await screen.send(_NONE)  # QEMU's "OK" is relayed, and completes the viewer's login
                login.deadline = float("inf")
                await splice(viewer, screen)
        except Failure as failure:
            await viewer.send(_FAILED.to_bytes(4))
            await viewer.send_frame(str(failure).encode())


async def _negotiate(viewer: Buffered, tls: TlsContext | None) -> Buffered:
    """Negotiate VeNCrypt; return the stream on which the viewer will send its credentials."""
    subtype = (_X509_PLAIN if tls else _PLAIN).to_bytes(4)
    # Each offer may follow an "OK" or a count of one, and the viewer must echo it.
    offers = ((b"", _RFB), (b"\x01", _VENCRYPT), (b"", _VENCRYPT_VERSION), (b"\x00\x01", subtype))
    for head, offer in offers:
        await viewer.send(head + offer)
        await _expect(viewer, offer)
    if tls is None:
        return viewer
    await viewer.send(b"\x01")
    return Buffered(await secure(viewer, tls, server_side=True))


async def _read_password(viewer: Buffered) -> str:
    user_bytes, password_bytes = struct.unpack("!II", await viewer.exactly(8))
    if user_bytes + password_bytes > _CREDENTIALS_SIZE_BYTES_MAX:
        return ""
    both = await viewer.exactly(user_bytes + password_bytes)
    return both[user_bytes:].decode(errors="replace").strip()


async def _expect(stream: Buffered, expected: bytes) -> None:
    if await stream.exactly(len(expected)) != expected:
        raise ConnectionAbortedError("the peer uses an unsupported RFB version or security type")
