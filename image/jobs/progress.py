"""The progress of a download, which a worker sends to the control process as lines of text."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import trio

from atoll.jobs.job import Sink

INTERVAL_S: Final = 0.2


class ProgressSender:
    """Counts the bytes on their way to a sink, and reports the count a few times a second."""

    def __init__(self, sink: Sink, report: Sink) -> None:
        self._sink = sink
        self._report = report
        self._done_bytes = self._total_bytes = 0
        self._due_s = trio.current_time()

    def set_total(self, size_bytes: int) -> None:
        """Record the size of the download."""
        self._total_bytes = size_bytes

    async def take(self, data: bytes | memoryview) -> None:
        """Pass bytes on to the sink."""
        self._done_bytes += len(data)
        await self._sink(data)
        if trio.current_time() >= self._due_s or self._done_bytes == self._total_bytes:
            self._due_s = trio.current_time() + INTERVAL_S
            await self._report(b"%d %d\n" % (self._done_bytes, self._total_bytes))


@dataclass(slots=True)
class DownloadProgress:
    """The latest report of a `ProgressSender`. `total_bytes` is 0 while it is unknown."""

    done_bytes: int = 0
    total_bytes: int = 0
    _rest: bytes = b""

    async def take(self, data: bytes | memoryview) -> None:
        """Read the next bytes of the reports."""
        *lines, self._rest = (self._rest + data).split(b"\n")
        if lines:
            self.done_bytes, self.total_bytes = map(int, lines[-1].split())
        await trio.lowlevel.checkpoint()
