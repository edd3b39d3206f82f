"""Gives jobs to the workers of this machine."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterable
from contextlib import ExitStack, aclosing, nullcontext, suppress
from pathlib import Path
from typing import Final

import trio

from atoll.bus.handling import read_answer
from atoll.failures import UnavailableError
from atoll.http.loan import Loan
from atoll.jobs.job import JobData, Sink, Site, perform
from atoll.jobs.wire import receive_message, send_message
from atoll.together import together
from atoll.world.unix_address import unix_address

WORKER_DEADLINE_S: Final = 15.0
"""For a worker to be there, and for a cancelled job to end."""
RECEIVE_SIZE_BYTES: Final = 2**18
_RETRY_S: Final = 0.05


class Jobs:
    """Runs jobs in the least busy worker; in this process if its store has no workers.

    Every method raises the job's `Failure`, or UnavailableError if the worker is lost. On cancel,
    the job is cancelled, and its end is awaited.
    """

    def __init__(self, site: Site) -> None:
        self._site = site
        self._running: Counter[Path] = Counter()

    async def run(self, name: str, args: JobData, loan: Loan | None = None) -> JobData:
        """Return the result of a job, which may borrow a connection."""
        folder = await self._site.store.workers()
        if folder is None:
            return await perform(self._site, name, args, loan)
        with ExitStack() as stack:
            sock = await self._connect(folder, stack)
            try:
                lent = () if loan is None else (loan.received, loan.size_bytes)
                await send_message(sock, (name, args, *lent), loan[:1] if loan else ())
                answer, _ = await receive_message(sock, stack)
            except OSError as error:
                raise UnavailableError(f"The store's worker is lost: {error}.") from error
            finally:
                with suppress(OSError), trio.move_on_after(WORKER_DEADLINE_S, shield=True):
                    sock.shutdown(trio.socket.SHUT_WR)
                    await sock.recv(1)
        return read_answer(answer)

    async def feed(self, name: str, args: JobData, chunks: AsyncIterable[bytes]) -> JobData:
        """Return the result of a job that reads bytes from this process; a generator is closed."""
        ours, theirs = trio.socket.socketpair()

        async def send() -> None:
            stream = trio.SocketStream(ours)
            async with aclosing(chunks) if isinstance(chunks, AsyncGenerator) else nullcontext():
                async for chunk in chunks:
                    if chunk:
                        await stream.send_all(b"%x\r\n%b\r\n" % (len(chunk), chunk))
            await stream.send_all(b"0\r\n\r\n")

        with ours, theirs:
            async with together() as nursery:
                nursery.start_soon(send)
                result = await self.run(name, args, Loan(theirs.fileno()))
                nursery.cancel_scope.cancel()
        return result

    async def drain(self, name: str, args: JobData, sink: Sink) -> JobData:
        """Return the result of a job that writes bytes to this process."""
        ours, theirs = trio.socket.socketpair()

        async def receive() -> None:
            while data := await ours.recv(RECEIVE_SIZE_BYTES):
                await sink(data)

        with ours, theirs:
            async with together() as nursery:
                nursery.start_soon(receive)
                result = await self.run(name, args, Loan(theirs.fileno()))
                theirs.shutdown(trio.socket.SHUT_WR)
        return result

    async def _connect(self, folder: Path, stack: ExitStack) -> trio.socket.SocketType:
        sock = stack.enter_context(trio.socket.socket(trio.socket.AF_UNIX))
        with trio.move_on_after(WORKER_DEADLINE_S):
            while True:  # workers may be starting
                paths = [folder / name for name in self._site.world.disk.entries(folder)]
                for path in sorted(paths, key=self._running.__getitem__):
                    with suppress(OSError), unix_address(path) as address:
                        await sock.connect(address)
                        self._running[path] += 1
                        stack.callback(self._running.subtract, [path])
                        return sock
                await trio.sleep(_RETRY_S)
        raise UnavailableError("No worker of the store runs on this machine.")
