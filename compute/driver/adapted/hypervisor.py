"""The little that a hypervisor must do to become a driver; `AdaptedDriver` does the rest."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from compute.driver.interface import Host, Phase
from compute.protocol.desired_state import Disk, Guest


@dataclass(frozen=True, slots=True, kw_only=True)
class Bridged:
    """A port as a Linux bridge of its own, whose frames pass the port's rules.

    Attributes:
        bridge: its name.
        link: what the guest's interface in it must be called, or begin with.
    """

    id: str
    mac: str
    bridge: str
    link: str


class Hypervisor(Protocol):
    """Has virtual machines by the ids of guests. All methods block, in several threads.

    Attributes:
        errors: what they raise beside `OSError`.
    """

    errors: tuple[type[Exception], ...]

    def describe(self) -> Host:
        """Return what there is for guests."""

    def look(self, guest_id: str) -> tuple[Phase, frozenset[str]] | None:
        """Return a machine's phase and the ids of its devices; off is halted or dead."""

    def define(self, guest: Guest, console: Path, drive: Path | None) -> None:
        """Have a machine that is off and has no devices yet; its serial line goes to a file."""

    def resume(self, guest_id: str) -> None:
        """Let a machine run that is off or paused."""

    def pause(self, guest_id: str) -> None:
        """Stop a running machine's processors."""

    def press_power(self, guest_id: str) -> None:
        """Ask a machine to switch itself off."""

    def undefine(self, guest_id: str) -> None:
        """End a machine, if there is one, and never its disks."""

    def plug_disk(self, guest_id: str, disk: Disk, file: Path) -> None:
        """Give a machine a raw disk; it boots from the first."""

    def plug_port(self, guest_id: str, port: Bridged) -> None:
        """Give a machine an interface."""

    def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a machine to let go of a device; it may have been asked, or have done so."""
