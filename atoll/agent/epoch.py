"""Keeps an agent from obeying a control process whose database is out of date.

Each restore of the control database starts a higher epoch; see `atoll.control.epoch`.
"""

from __future__ import annotations

from pathlib import Path

from atoll.world import Disk, read_file

_FILE_SIZE_BYTES_MAX = 20


class StaleError(ValueError):
    """The desired state is older than one that the agent has already applied."""


class Epoch:
    """The highest epoch that an agent has accepted, kept in a file across restarts.

    Attributes:
        number: 0 until the agent has accepted a response.
    """

    def __init__(self, disk: Disk, path: Path) -> None:
        """Read the epoch from its file, if that exists."""
        self._disk = disk
        self._path = path
        try:
            self.number = int(read_file(disk, path, _FILE_SIZE_BYTES_MAX))
        except FileNotFoundError:
            self.number = 0

    def accept(self, number: int) -> bool:
        """Record the epoch of a response durably; return whether it is a new one.

        Raises:
            StaleError: the agent has accepted a higher epoch before.
        """
        if number < self.number:
            raise StaleError(
                f"the control process is in epoch {number}, but this host has seen {self.number}"
            )
        if number == self.number:
            return False
        self._disk.replace(self._path, str(number).encode())
        self.number = number
        return True
