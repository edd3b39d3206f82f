"""TLS of calls between nodes. Native streams copy large messages far less often than Python's."""

from __future__ import annotations

from functools import partial
from typing import TypeAlias

from atoll.crypto.certificates import Certificates
from atoll.crypto.node_tls import NodesSettings
from atoll.world import Clock, Stream
from atoll.world.real_network import SocketStream
from atoll.world.tls import TlsContext
from atoll.world.tls import secure as secure_in_python
from native.connection import NativeStream, NativeTls

RpcTls: TypeAlias = TlsContext | Certificates[NativeTls]


def native_tls(settings: NodesSettings, clock: Clock) -> Certificates[NativeTls] | None:
    """Return the contexts for both ends of connections between nodes; None without TLS.

    Raises:
        RefusedError: a file cannot be used.
    """
    if not (settings.tls_certificate and settings.tls_key and settings.tls_authority):
        return None
    settings.client(clock)  # explains better what is wrong with a file
    files = settings.tls_certificate, settings.tls_key, settings.tls_authority
    return Certificates(partial(NativeTls, *files), files, clock)


async def secure(stream: Stream, tls: RpcTls, *, server_side: bool = False) -> Stream:
    """Like `atoll.world.tls.secure`, for both kinds of context."""
    context = tls() if callable(tls) else tls
    if not isinstance(context, NativeTls):
        return await secure_in_python(stream, context, server_side=server_side)
    if not isinstance(stream, SocketStream):
        raise ConnectionRefusedError("native TLS needs a real socket")
    await (secured := NativeStream(stream)).secure(context, server_side=server_side)
    return secured
