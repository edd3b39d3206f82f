"""Carries a device's NBD requests to any node that responds, and hides a change of the node.

It must never answer a request with success itself. Then the two rules of
`storage.volume.front.failover` make it safe to drop a connection, or kill this process, at any
time: an acknowledged write is durable without a flush, and a repeated write first fences all
earlier connections, so that their requests cannot land after it.
"""

from __future__ import annotations

from contextlib import aclosing, suppress
from typing import Final

import trio

from atoll.log import get_logger
from atoll.together import together
from atoll.world import Stream
from storage.csi.errors import CsiError
from storage.csi.in_flight import InFlight
from storage.csi.upstream import Upstream
from storage.volume.printing import HOST_RECONNECT_S
from storage.volume.waiting import Signal

IN_FLIGHT_BYTES_MAX: Final = 8 * 2**20
"""Beyond this, further requests wait in the device."""
PROBE_AFTER_S: Final = 2.0
STALL_S: Final = 30.0
"""A node that greets new clients is left too, if it sends no reply for so long."""
RETRY_S: Final = 0.25
CONNECT_S: Final = 60.0

log = get_logger()


class Bridge:
    """The bridge of one device."""

    def __init__(self, upstream: Upstream) -> None:
        self.upstream = upstream
        self._in_flight = InFlight()
        self._server: Stream | None = None
        self._requested, self._answered, self._connected = Signal(), Signal(), Signal()
        self._progress_s = 0.0
        self._stall_s = STALL_S

    async def serve(self, device: Stream) -> bool:
        """Serve a negotiated connection, and close it. Return whether the device ended it cleanly.

        On cancel: unanswered requests may still be executed, until they are repeated.
        """
        self._in_flight = in_flight = InFlight()
        async with aclosing(device), together() as nursery:
            nursery.start_soon(self.upstream.watch)
            nursery.start_soon(self._answer, device)
            with suppress(ConnectionError):
                while not in_flight.has_disconnected and (data := await device.receive()):
                    if not in_flight.size_bytes:
                        self._progress_s = trio.current_time()
                    in_flight.add_requests(data)
                    if in_flight.unsent:
                        self._requested.notify()
                    if in_flight.size_bytes > IN_FLIGHT_BYTES_MAX:
                        await self._answered.until(
                            lambda: in_flight.size_bytes <= IN_FLIGHT_BYTES_MAX
                        )
            nursery.cancel_scope.cancel()
        return in_flight.has_disconnected

    async def reach(self, size_bytes: int) -> None:
        """Wait for a connection on which the volume has at least this size; raises CsiError."""
        with trio.move_on_after(CONNECT_S):
            while True:
                await self._connected.until(lambda: self._server is not None)
                if self.upstream.size_bytes >= size_bytes:
                    return
                await self._disconnect()  # NBD reports the size only to a new connection
        volume, reason = self.upstream.target.volume, self.upstream.failure
        raise CsiError("UNAVAILABLE", f"cannot connect {volume} within {CONNECT_S:g} s: {reason}")

    async def _answer(self, device: Stream) -> None:
        """Send all replies. Only the device's end cancels this, so none is sent in part."""
        upstream, in_flight = self.upstream, self._in_flight
        has_timed_out = False
        while True:
            if upstream.is_revoked:
                await self._requested.until(lambda: in_flight.size_bytes > 0)
            elif server := await upstream.connect():
                has_timed_out = False
                await self._use(server, device)
            # Later requests fail too, or an unmount would wait that long for each of its writes.
            has_timed_out |= self._waited_s() > HOST_RECONNECT_S
            if upstream.is_revoked or has_timed_out:
                # Processes that wait for I/O cannot be killed.
                await self._reply(device, in_flight.fail())
            if not upstream.is_revoked:
                await trio.sleep(RETRY_S)

    async def _use(self, server: Stream, device: Stream) -> None:
        self._in_flight.restart()
        self._server, reason = server, ""
        self._connected.notify()
        async with together() as nursery:
            nursery.start_soon(self._send_requests, server)
            nursery.start_soon(self._detect_hang)
            try:
                while data := await server.receive():
                    self._progress_s, self._stall_s = trio.current_time(), STALL_S
                    if replies := self._in_flight.add_replies(data):
                        await self._reply(device, replies)
                reason = "it closed the connection"
            except (OSError, trio.ClosedResourceError) as error:
                reason = str(error)
            finally:
                await self._disconnect(reason)
            nursery.cancel_scope.cancel()

    async def _reply(self, device: Stream, replies: bytes | bytearray) -> None:
        with suppress(ConnectionError):  # `serve` ends when it next reads from the device
            await device.send(replies)
        self._answered.notify()

    async def _send_requests(self, server: Stream) -> None:
        try:
            while True:
                await self._requested.until(lambda: bool(self._in_flight.unsent))
                await server.send(self._in_flight.take_unsent())
        except (OSError, trio.ClosedResourceError) as error:
            await self._disconnect(str(error))

    async def _detect_hang(self) -> None:
        start_s = trio.current_time()
        while not self.upstream.is_revoked:
            await trio.sleep(PROBE_AFTER_S)
            silence_s = min(self._waited_s(), trio.current_time() - start_s)
            if silence_s > self._stall_s:
                self._stall_s *= 2  # a request that an I/O limit delays must finish eventually
                break
            is_suspect = silence_s >= PROBE_AFTER_S and not await self.upstream.is_responsive()
            if is_suspect and self._waited_s() >= PROBE_AFTER_S:
                break
        await self._disconnect("it does not respond")

    def _waited_s(self) -> float:
        return trio.current_time() - self._progress_s if self._in_flight.size_bytes else 0.0

    async def _disconnect(self, failure: str = "") -> None:
        """Close the connection to the node. After a failure, the next one goes to another node."""
        server, self._server = self._server, None
        if server is None:
            return
        if failure:
            self.upstream.leave(failure)
            volume, reason = self.upstream.target.volume, self.upstream.failure
            log.warning("lost the connection to a node; will retry", volume=volume, reason=reason)
        await server.aclose()
