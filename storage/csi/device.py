"""What the two kinds of block device have in common.

A device keeps its number until its volume is unstaged, even if all of its I/O fails. Otherwise
another volume would get the number while a workload still has the device node. So each is recorded
in the volume's folder, where the next connector finds it.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from pathlib import Path
from typing import Final

import trio

from atoll.log import get_logger
from atoll.together import together
from storage.csi import mounts
from storage.csi.bridge import Bridge
from storage.csi.errors import CsiError
from storage.volume.nbd.wire import Transmission

RELEASE_S: Final = 5.0
RETRY_S: Final = 0.1

log = get_logger()


class Device(ABC):
    """A block device on a bridge.

    Attributes:
        path: of the device node, once it exists.
        is_released: whether the kernel frees it when its last user closes it.
    """

    def __init__(self, bridge: Bridge, folder: Path, name: str, *, is_read_only: bool) -> None:
        """The folder is the volume's, and the name is random."""
        self.bridge = bridge
        self.is_read_only = is_read_only
        self.path = ""
        self.is_released = False
        self._folder = folder
        self._name = name
        self._ended = trio.Event()
        self._scope = trio.CancelScope()

    @property
    def is_usable(self) -> bool:
        """Whether it can be given to a workload."""
        return self._is_alive and not (self.is_released or self.bridge.upstream.is_revoked)

    @property
    def _is_alive(self) -> bool:
        return not self._ended.is_set()

    @property
    def _flags(self) -> Transmission:
        if self.is_read_only:
            return Transmission.HAS_FLAGS | Transmission.READ_ONLY
        flags = Transmission.HAS_FLAGS | Transmission.SEND_FLUSH | Transmission.SEND_FUA
        return flags | Transmission.SEND_TRIM | Transmission.SEND_WRITE_ZEROES

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Serve the device until it is closed. On cancel: it stays allocated."""
        is_started = False
        try:
            async with together() as nursery:
                self._scope = nursery.cancel_scope
                await self._start(nursery)
                is_started = True
                task_status.started()
        except Exception as error:  # the other volumes must not fail with it
            if not is_started:
                raise
            if not self.is_released:
                volume = self._folder.name
                log.error("volume disconnected; its I/O fails", volume=volume, reason=str(error))
        finally:
            self._ended.set()

    async def resize(self, size_bytes: int) -> None:
        """Extend the device while it is in use. On cancel: it may still grow."""
        if mounts.size_of(self.path) >= size_bytes:
            return
        await self.bridge.reach(size_bytes)
        # The kernel waits for the requests in flight, and accepts no new socket meanwhile. So a
        # connector that is being stopped must answer them first.
        self._scope.shield = True
        try:
            with trio.CancelScope(shield=True):
                await self._set_size(size_bytes)
        finally:
            self._scope.shield = False

    async def close(self) -> None:
        """Free the device. Raises CsiError while it is open, because it may have unwritten data."""
        self.is_released = True
        await self._release()
        deadline_s = trio.current_time() + RELEASE_S
        while not await self._is_free():
            if trio.current_time() > deadline_s:
                message = f"the device of {self._folder.name} is still open or mounted"
                raise CsiError("FAILED_PRECONDITION", message)
            await trio.sleep(RETRY_S)
        self._scope.cancel()
        await self._ended.wait()

    @abstractmethod
    async def _start(self, nursery: trio.Nursery) -> None:
        """Set `path`, and start the tasks that serve the device."""

    @abstractmethod
    async def _set_size(self, size_bytes: int) -> None:
        """Tell the kernel the new size, within a deadline."""

    @abstractmethod
    async def _release(self) -> None:
        """Have the kernel free the device as soon as nobody has it open; idempotent."""

    @abstractmethod
    async def _is_free(self) -> bool: ...
