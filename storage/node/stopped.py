"""Keeps a node stopped while a command changes its files."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.supervisor.lock import HeldError, Lock, holder
from atoll.world import Disk


@contextmanager
def keep_stopped(disk: Disk, data: Path) -> Iterator[None]:
    """Hold the supervisor's lock of a data folder, so that `atoll up` is refused meanwhile.

    Raises:
        OperatorError: there is no such folder, or a process of the node is running.
    """
    folder = DataFolder(data)
    if not disk.entries(data):
        raise OperatorError(f"{data}: the folder is missing or empty")
    disk.make_folder(folder.run)
    try:
        lock = Lock(folder.lock)
    except HeldError as error:
        raise OperatorError(f"{data} is in use by process {error.pid}; run: atoll down") from error
    try:
        for name in disk.entries(folder.role_locks):  # roles outlive a killed supervisor briefly
            if pid := holder(folder.role_locks / name):
                raise OperatorError(f"{data} is in use by process {pid}; wait until it has ended")
        yield
    finally:
        lock.release()
