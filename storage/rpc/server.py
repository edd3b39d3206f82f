"""The serving side of connections from other nodes: runs their calls, with limits and deadlines."""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from functools import partial
from typing import Any, NamedTuple

import trio

from atoll.log import get_logger
from atoll.ticking import note_activity
from atoll.world import Listener, Stream, World
from storage.rpc.connection import Reply
from storage.rpc.errors import (
    CallRefusedError,
    PeerRefusedError,
    ProtocolError,
    RemoteFaultError,
    RpcError,
    TimedOutError,
    error_number,
)
from storage.rpc.handshake import HANDSHAKE_BYTES_MAX, Handshake, Identity
from storage.rpc.message import CALL, CANCEL, ERROR, GOODBYE, PING, PONG, PROOF, RESULT, Message
from storage.rpc.session import Session
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import RpcTls, secure
from storage.rpc.wire import CLOSED, Wire, until_end

CONNECTIONS_MAX = 1024
CALLER_PATIENCE = 3
"""A caller may be silent this many times longer than a server: no request waits for it here."""
ACCEPT_BACK_OFF_S = 0.1
_LISTENER_SHUT = (errno.EINVAL, errno.EBADF)
_NO_ARGUMENTS: tuple[Any, ...] = ()
log = get_logger()

Handle = Callable[[Session, tuple[Any, ...], bytes | memoryview], Coroutine[Any, Any, Reply]]
Respond = Callable[[Reply | RpcError], None]
Start = Callable[[tuple[Any, ...], bytes | memoryview, Respond], Callable[[], None] | None]


class Handler(NamedTuple):
    """Answers the calls of one method.

    Attributes:
        handle: gets the session, the arguments and the data. Its return value is sent. If it raises
            an `RpcError`, the caller gets the same error.
        is_at_once: whether it never waits; then it runs directly, without a task of its own.
        unless: tells whether such a method would wait this time, after all.
        start: is tried before `handle`, and saves its task. It returns None to leave the call to
            `handle`. Otherwise it returns a function that cancels the call, and responds later,
            within the call's deadline, unless it was cancelled.
    """

    handle: Handle
    is_at_once: bool = False
    unless: Callable[[], bool] | None = None
    start: Start | None = None


class RpcServer:
    """Serves the calls of other nodes.

    Args:
        world: random numbers.
        handlers: by name of the method.
        settings: limits.
        tls: if given, connections use TLS.
        divert: sees each connection first; returns whether it has served it in another protocol.

    Attributes:
        connections: number of open connections.
    """

    def __init__(
        self,
        world: World,
        identity: Identity,
        handlers: Mapping[str, Handler],
        settings: RpcSettings,
        tls: RpcTls | None = None,
        divert: Callable[[Stream], Awaitable[bool]] | None = None,
    ) -> None:
        self._divert = divert
        self._world = world
        self._identity = identity
        self._handlers = handlers
        self._settings = settings
        self._tls = tls
        self._streams = 0
        self._served: set[_Served] = set()

    @property
    def connections(self) -> int:
        """The number of open connections from other nodes."""
        return len(self._served)

    async def serve(self, listener: Listener, stopping: trio.Event) -> None:
        """Serve until stopped, and then until all calls under way are done or their time is over.

        On cancel: calls without an answer have an unknown outcome.
        """
        async with trio.open_nursery() as nursery:
            accepting = trio.CancelScope()
            nursery.start_soon(self._accept, listener, nursery, accepting)
            await stopping.wait()
            accepting.cancel()
            for served in self._served:
                served.say_goodbye()
            nursery.cancel_scope.deadline = trio.current_time() + self._settings.stop_s

    async def _accept(
        self, listener: Listener, nursery: trio.Nursery, scope: trio.CancelScope
    ) -> None:
        try:
            with scope:
                while True:
                    await self._accept_one(listener, nursery)
        finally:
            with trio.CancelScope(shield=True):
                await listener.aclose()

    async def _accept_one(self, listener: Listener, nursery: trio.Nursery) -> None:
        try:
            stream = await listener.accept()
        except OSError as error:
            if error.errno in _LISTENER_SHUT:
                raise
            log.warning("cannot accept a connection", reason=str(error))
            await trio.sleep(ACCEPT_BACK_OFF_S)  # a lack of resources, such as EMFILE, is temporary
            return
        if self._streams >= CONNECTIONS_MAX:
            log.warning("a connection was refused", reason=f"{CONNECTIONS_MAX} are open")
            await stream.aclose()
            return
        self._streams += 1
        nursery.start_soon(self._serve, stream)

    async def _serve(self, stream: Stream) -> None:
        try:  # no checkpoint before the handshake, which closes the stream if it is cancelled
            served = await self._shake_hands(stream)
            if served is None:
                return
            note_activity()  # a command has started, or a process of another node
            self._served.add(served)
            try:
                reason = await served.run()
            finally:
                self._served.discard(served)
            if reason and reason != CLOSED:
                node = served.session.hello.node_id
                log.warning("connection from a node ended", node=node, reason=reason)
        finally:
            self._streams -= 1

    async def _shake_hands(self, stream: Stream) -> _Served | None:
        """Return the serving side of a connection; None if the connection is closed already."""
        settings = self._settings
        reason = f"no handshake within {settings.handshake_s:g} s"
        served: _Served | None = None
        try:
            with trio.move_on_after(settings.handshake_s):
                if self._divert is not None and await self._divert(stream):
                    return None
                if self._tls is not None:
                    stream = await secure(stream, self._tls, server_side=True)
                wire = Wire(stream, HANDSHAKE_BYTES_MAX)
                shake = Handshake(wire, self._identity, self._world.random, "a node")
                hello = await shake.serve(settings.message_bytes_max)
                session = Session(hello, shake.trust, wire, settings)
                served = _Served(wire, session, self._handlers, settings)
        except (OSError, ProtocolError, PeerRefusedError) as error:
            reason = str(error) or type(error).__name__
        finally:
            if served is None:
                with trio.CancelScope(shield=True):
                    await stream.aclose()
        if served is None:
            log.warning("a connection was refused", reason=reason)
        return served


class _Job:
    """A call that was not answered immediately.

    Attributes:
        give_up: cancels it if `Handler.start` has taken it; otherwise a task works on it.
    """

    __slots__ = ("arguments", "data", "deadline", "give_up", "handle", "is_cancelled", "method",
                 "number", "scope")  # fmt: skip

    def __init__(self, number: int, method: str, handle: Handle, deadline: float) -> None:
        self.number = number
        self.method = method
        self.handle = handle
        self.deadline = deadline
        self.arguments = _NO_ARGUMENTS
        self.data: bytes | memoryview = b""
        self.give_up: Callable[[], None] | None = None
        self.is_cancelled = False
        self.scope: trio.CancelScope | None = None


class _Served:
    """The serving side of one connection."""

    def __init__(
        self, wire: Wire, session: Session, handlers: Mapping[str, Handler], settings: RpcSettings
    ) -> None:
        self._wire = wire
        self._handlers = handlers
        self._settings = settings
        self._jobs: dict[int, _Job] = {}
        self._waiting: deque[_Job] = deque()
        self._idle = trio.lowlevel.ParkingLot()
        self._idle_count = 0
        self._tasks = 0
        self._data_bytes = 0
        self._nursery: trio.Nursery | None = None
        self.session = session

    def say_goodbye(self) -> None:
        """Ask for no more calls; the other side closes the connection after its last answer."""
        self._wire.post(GOODBYE)

    async def run(self) -> str:
        """Serve until the connection ends; return the reason, if there was a fault."""
        reasons: list[str] = []
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                for work in (self._wire.run, self._watch, self._receive):
                    nursery.start_soon(until_end, work, reasons, nursery.cancel_scope)
        finally:
            for job in list(self._jobs.values()):
                self._cancel(job)
            self.session.close()
            await self._wire.aclose()
        return reasons[0] if reasons else ""

    async def _watch(self) -> None:
        """Notice when the other side is gone; otherwise it sends a heartbeat regularly."""
        settings = self._settings
        while True:
            await self._wire.rest(settings.heartbeat_s)
            self._wire.check(CALLER_PATIENCE * settings.silence_s_max)
            self.session.trust.check()
            self.session.expire()

    async def _receive(self) -> None:
        wire, queued_bytes_max = self._wire, self._settings.bytes_in_flight_max
        while True:
            messages = await wire.receive()
            wire.hold()  # immediate answers are sent without waking another task
            for message in messages:
                self._take(message)
            await wire.release()
            if wire.queued_bytes > queued_bytes_max:
                await wire.room(queued_bytes_max)  # first the client must read its answers
                wire.excuse()

    def _take(self, message: Message) -> None:
        kind = message.kind
        if kind == CALL:
            self._begin(message)
        elif kind == CANCEL:
            job = self._jobs.get(message.call)
            if job is not None:
                self._cancel(job)
        elif kind == PING:
            self._wire.post(PONG)
        elif kind == PROOF:
            self._wire.post(PROOF, 0, self.session.trust.answer(message.head))
        else:
            raise ProtocolError(f"a message of kind {kind} from a caller")

    def _begin(self, message: Message) -> None:
        try:
            method, deadline_ms, arguments = message.head
        except (TypeError, ValueError) as error:
            raise ProtocolError("no call") from error
        if not (isinstance(deadline_ms, int) and isinstance(arguments, tuple)):
            raise ProtocolError("no call")
        handler = self._handlers.get(method) if isinstance(method, str) else None
        if handler is None:
            self._fail(message.call, CallRefusedError(f"there is no method {method!r}"))
        elif handler.is_at_once and (handler.unless is None or not handler.unless()):
            self._finish(message.call, method, handler.handle, arguments, message.data)
        elif message.call in self._jobs:
            raise ProtocolError(f"call {message.call} is under way already")
        elif self._is_full:
            self._fail(message.call, CallRefusedError("too many calls, or bytes, are in flight"))
        else:
            deadline = trio.current_time() + deadline_ms / 1000
            job = _Job(message.call, method, handler.handle, deadline)
            job.arguments, job.data = arguments, message.data
            self._jobs[job.number] = job
            self._data_bytes += len(job.data)
            if handler.start is None:
                self._schedule(job)
            else:
                self._start(job, handler.start)

    def _start(self, job: _Job, start: Start) -> None:
        try:
            job.give_up = start(job.arguments, job.data, partial(self._respond, job))
        except RpcError as error:
            self._respond(job, error)
        except Exception as error:
            self._forget(job)
            self._fault(job.number, job.method, error)
        else:
            if job.give_up is None:
                self._schedule(job)

    def _respond(self, job: _Job, result: Reply | RpcError) -> None:
        self._forget(job)
        if isinstance(result, RpcError):
            self._fail(job.number, result)
        else:
            self._answer(job.number, job.method, result, not self._jobs)

    def _cancel(self, job: _Job) -> None:
        """Stop a call, because nobody waits for the answer."""
        job.is_cancelled = True
        if job.scope is not None:
            job.scope.cancel()
        elif job.give_up is not None:
            job.give_up()
            self._forget(job)

    def _forget(self, job: _Job) -> None:
        del self._jobs[job.number]
        self._data_bytes -= len(job.data)
        job.give_up = None  # it refers back to the job
        job.arguments, job.data = _NO_ARGUMENTS, b""  # an idle task still refers to its last job

    @property
    def _is_full(self) -> bool:
        """Tell whether the client exceeds the agreed limits; cancelled calls take time to end."""
        return (
            len(self._jobs) >= 2 * self._settings.calls_max
            or self._data_bytes >= 2 * self._settings.bytes_in_flight_max
        )

    def _finish(
        self,
        number: int,
        method: str,
        handle: Handle,
        arguments: tuple[Any, ...],
        data: bytes | memoryview,
    ) -> None:
        """Answer a call directly, without a task."""
        call = handle(self.session, arguments, data)
        try:
            call.send(None)
        except StopIteration as done:
            self._answer(number, method, done.value, False)
        except RpcError as error:
            self._fail(number, error)
        except Exception as error:
            self._fault(number, method, error)
        else:
            call.close()
            self._fault(number, method, RuntimeError("a method that answers at once waited"))

    def _schedule(self, job: _Job) -> None:
        """Give a call to an idle task, or to a new one."""
        self._waiting.append(job)
        if self._idle_count:
            self._idle_count -= 1
            self._idle.unpark()
        elif self._tasks < self._settings.handlers_max and self._nursery is not None:
            self._tasks += 1
            self._nursery.start_soon(self._work)

    async def _work(self) -> None:
        while True:
            while self._waiting:
                job = self._waiting.popleft()
                try:
                    if not job.is_cancelled:
                        await self._do(job)
                finally:
                    self._forget(job)
            self._idle_count += 1
            await self._idle.park()

    async def _do(self, job: _Job) -> None:
        scope = job.scope = trio.CancelScope(deadline=job.deadline)
        try:
            with scope:
                reply = await job.handle(self.session, job.arguments, job.data)
                self._answer(job.number, job.method, reply, len(self._jobs) == 1)
                return
        except RpcError as error:
            self._fail(job.number, error)
            return
        except Exception as error:
            self._fault(job.number, job.method, error)
            return
        if not job.is_cancelled:
            self._fail(job.number, TimedOutError(f"{job.method} took too long"))

    def _answer(self, number: int, method: str, reply: Reply, is_last: bool) -> None:
        try:
            self._wire.post(
                RESULT, number, reply.value, reply.data, is_summed=reply.is_summed, is_last=is_last
            )
        except CallRefusedError as error:
            self._fail(number, error)
        except (TypeError, ValueError, OverflowError) as error:
            self._fault(number, method, error)

    def _fail(self, number: int, error: RpcError) -> None:
        self._wire.post(ERROR, number, (error_number(error), str(error)))

    def _fault(self, number: int, method: str, error: Exception) -> None:
        """Answer that this side has an internal error; the details are in its log."""
        log.error("a call failed", error, method=method, node=self.session.hello.node_id)
        self._fail(number, RemoteFaultError(f"{method} failed: {type(error).__name__}"))
