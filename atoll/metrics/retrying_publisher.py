"""Publishes a process's metrics again after a shortage of disk space or file descriptors."""

from __future__ import annotations

from pathlib import Path

import trio

from atoll.log import get_logger
from atoll.metrics.hot import Metrics
from atoll.metrics.publishing import Publisher
from atoll.world import Disk, DiskError

RETRY_FREE_BYTES_MIN = 16 * 1024 * 1024
"""With less free space, retries wait: a device on the same disk needs it for deletions."""

log = get_logger()


class RetryingPublisher:
    """A `Publisher` that creates its files on first use, and logs errors instead of raising."""

    def __init__(self, disk: Disk, metrics: Metrics, folder: Path, process: str) -> None:
        self._disk = disk
        self._metrics = metrics
        self._folder = folder
        self._process = process
        self._publisher: Publisher | None = None
        self._is_failing = False

    async def publish(self) -> None:
        """Publish the current counts if possible. Consecutive failures are logged once."""
        try:
            if self._publisher is None:  # in a thread, because importing prometheus-client is slow
                self._publisher = await trio.to_thread.run_sync(self._create)
            if self._publisher is not None:
                self._publisher.publish()
                self._is_failing = False
        except (OSError, DiskError, ImportError) as error:  # imports need descriptors too
            if not self._is_failing:
                log.warning("cannot publish metrics; will retry", reason=str(error))
            self._is_failing = True

    def _create(self) -> Publisher | None:
        if self._is_failing and self._disk.free_bytes(self._folder) < RETRY_FREE_BYTES_MIN:
            return None
        return Publisher(self._metrics, self._folder, self._process)
