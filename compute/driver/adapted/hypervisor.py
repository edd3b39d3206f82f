"""The minimal interface that a hypervisor must implement; `AdaptedDriver` does the rest."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from compute.driver.interface import Host, Phase
from compute.protocol.desired_state import Disk, Guest


@dataclass(frozen=True, slots=True, kw_only=True)
class Bridged:
    """A port presented as its own Linux bridge. Its frames pass through the port's firewall rules.

    Attributes:
        bridge: the bridge's name.
        link: the required name, or name prefix, of the guest's interface on the bridge.
    """

    id: str
    mac: str
    bridge: str
    link: str


class Hypervisor(Protocol):
    """Manages virtual machines by guest id. All methods block, and run in several threads.

    Attributes:
        errors: the exceptions that the methods raise besides `OSError`.
    """

    errors: tuple[type[Exception], ...]

    def describe(self) -> Host:
        """Return the host's capacity."""

    def look(self, guest_id: str) -> tuple[Phase, frozenset[str]] | None:
        """Return a machine's phase and device ids, or None if it does not exist.

        A machine that is powered off is `HALTED` or `DEAD`.
        """

    def define(self, guest: Guest, console: Path, drive: Path | None) -> None:
        """Create a powered-off machine without devices, logging its serial port to a file."""

    def resume(self, guest_id: str) -> None:
        """Power on or unpause a machine."""

    def pause(self, guest_id: str) -> None:
        """Stop a running machine's vCPUs."""

    def press_power(self, guest_id: str) -> None:
        """Ask a machine to shut down."""

    def undefine(self, guest_id: str) -> None:
        """Destroy a machine, if it exists. Never delete its disks."""

    def plug_disk(self, guest_id: str, disk: Disk, file: Path) -> None:
        """Attach a raw file as a disk. The machine boots from the first one."""

    def plug_port(self, guest_id: str, port: Bridged) -> None:
        """Attach a network interface."""

    def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a machine to release a device; idempotent."""
