"""The nodes that serve an attachment: which one to use, and whether the attachment still exists."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from typing import Final, NamedTuple

import trio

from atoll.log import get_logger
from atoll.world import Network, Stream
from atoll.world.real import SocketStream
from storage.csi.errors import EXPECTED
from storage.volume.client import VolumeClient
from storage.volume.errors import MissingError
from storage.volume.model import FAILOVER_TLS_NAME
from storage.volume.nbd.client import ExportClient, ExportError
from storage.volume.nbd.wire import NO_EXPORT
from storage.volume.remote.protocol import TokenError

GREETING_S: Final = 3.0
NEGOTIATION_S: Final = 15.0
CHECK_PAUSE_S: Final = 1.0
ADDRESSES_MAX: Final = 32

log = get_logger()


class Target(NamedTuple):
    """A volume's name, and the fields of its `AttachmentInfo` that a connection needs."""

    volume: str
    export: str
    authority: str
    addresses: Sequence[str]


class Upstream:
    """Opens connections to one attachment.

    Attributes:
        size_bytes: of the volume, as the latest connection reported it.
        is_revoked: whether the attachment has ended, which is final.
        failure: why the latest node was left.
    """

    def __init__(self, network: Network, client: VolumeClient, target: Target) -> None:
        self.target = target
        self.size_bytes = 0
        self.is_revoked = False
        self.failure = "no node has responded"
        self.network = network
        self._client = client
        self._addresses = list(target.addresses)
        self._address = ""
        self._is_refused = False
        self._interrupted = trio.Event()

    async def connect(self) -> Stream | None:
        """Open the export on the preferred node. If that fails, leave the node and return None."""
        reason = "it did not respond"
        try:
            with trio.move_on_after(GREETING_S) as scope:
                return await self._negotiate(scope)
        except (OSError, ExportError) as error:
            reason = str(error)
        self._is_refused |= reason == NO_EXPORT
        self.leave(reason)
        return None

    async def _negotiate(self, scope: trio.CancelScope) -> Stream:
        if not self._addresses:
            raise ConnectionError("no node serves failover attachments")
        self._address = self._addresses[0]
        async with AsyncExitStack() as undo:
            stream = await self.network.connect(self._address)
            undo.push_async_callback(stream.aclose)
            if isinstance(stream, SocketStream):
                stream.allow_unsent()
            await (client := ExportClient(stream)).greet()
            scope.deadline = trio.current_time() + NEGOTIATION_S
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(cadata=self.target.authority)
            stream = await client.start_tls(context, FAILOVER_TLS_NAME)
            self.size_bytes = await client.go(self.target.export)
            self._is_refused = False
            undo.pop_all()
        return stream

    def leave(self, reason: str) -> None:
        """Try the current node last from now on, and have the attachment checked."""
        self.failure = f"{self._address}: {reason}"
        self._addresses.sort(key=self._address.__eq__)
        self._interrupted.set()

    async def is_responsive(self) -> bool:
        """Return whether the current node greets a new client, which its kernel alone cannot."""
        with trio.move_on_after(GREETING_S), suppress(OSError):
            async with aclosing(await self.network.connect(self._address)) as stream:
                return bool(await stream.receive())
        return False

    async def watch(self) -> None:
        """Look up the attachment after each failure, until it is revoked."""
        volume = self.target.volume
        while not self.is_revoked:
            await self._interrupted.wait()
            self._interrupted = trio.Event()
            try:
                is_missing = not await self._refresh()
            except EXPECTED as error:
                # A revoked token cannot look up the attachments that have ended with it.
                is_missing = isinstance(error, TokenError)
                log.warning("cannot check an attachment", volume=volume, reason=str(error))
            # A node must confirm it, because the token may be mistyped or for another pool.
            self.is_revoked |= is_missing and self._is_refused
            await trio.sleep(CHECK_PAUSE_S)
        log.error("attachment was revoked; its I/O fails", volume=volume)

    async def _refresh(self) -> bool:
        """Learn of new nodes, and return whether the token's pool has the attachment."""
        with suppress(MissingError):
            for attachment in (await self._client.get(self.target.volume)).attachments:
                if attachment.export == self.target.export:
                    added = [a for a in attachment.addresses if a not in self._addresses]
                    self._addresses = [*added, *self._addresses][:ADDRESSES_MAX]
                    if attachment.authority:
                        self.target = self.target._replace(authority=attachment.authority)
                    return True
        return False
