"""Limits that the kernel holds: a cgroup for each guest, below one that was delegated to us.

https://docs.kernel.org/admin-guide/cgroup-v2.html
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from atoll.errors import OperatorError

MOUNT = Path("/sys/fs/cgroup")
OWN = Path("/proc/self/cgroup")
UNIT = "atoll-guests.service"
"""Beside the node's own unit, which could not restart while its cgroup had limited children."""
CONTROLLERS = ("cpu", "memory", "pids")
THREADS_MAX = 512
OVERHEAD_MIB_MAX = 1024
"""What QEMU may have beside its guest's memory. No rlimit can say so: they count what is mapped,
and each request to a disk maps a stack of 1 MiB."""
_PERIOD_US = 100_000
_WEIGHT_A_VCPU = 39  # the largest guest stays within the kernel's 10,000


def delegated(named: str) -> Path | None:
    """Return the cgroup that guests are below, ready for them: the one named, or that of `UNIT`.

    Raises:
        OperatorError: the one that is named cannot be used.
    """
    try:
        own = OWN.read_text().rpartition("::/")[2].strip()
        parent = Path(named) if named else (MOUNT / own).with_name(UNIT)
        if lacking := set(CONTROLLERS) - set((parent / "cgroup.controllers").read_text().split()):
            raise OSError(0, f"it lacks the controllers {', '.join(sorted(lacking))}")
        (parent / "cgroup.subtree_control").write_text(" ".join(f"+{one}" for one in CONTROLLERS))
    except OSError as error:
        if named:
            reason = f"{named} is no delegated cgroup v2 without processes: {error.strerror}"
            raise OperatorError(f"compute.cgroup: {reason}") from error
        return None
    return parent


class Cgroup:
    """The cgroup of one guest; without a parent, nothing is done. Methods raise `OSError`."""

    def __init__(self, parent: Path | None, guest_id: str) -> None:
        self._path = parent / guest_id if parent else None

    def confine(self, pid: int | None, vcpus: int, memory_mib: int) -> None:
        """Have a process in here, with the limits of a guest's size."""
        if self._path is None or not pid:
            return
        self._path.mkdir(exist_ok=True)
        memory = f"{memory_mib + OVERHEAD_MIB_MAX}M"
        told = {
            "memory.max": memory,
            **({"memory.swap.max": memory} if (self._path / "memory.swap.max").exists() else {}),
            "pids.max": THREADS_MAX,
            "cpu.max": f"{(vcpus + 1) * _PERIOD_US} {_PERIOD_US}",  # one more for its devices
            "cpu.weight": vcpus * _WEIGHT_A_VCPU,
            "cgroup.procs": pid,
        }
        for name, value in told.items():
            (self._path / name).write_text(str(value))

    def cause_of_death(self) -> str:
        """Return why the kernel ended the process, if it did."""
        with suppress(FileNotFoundError):
            if self._path and "oom_kill 0\n" not in (self._path / "memory.events").read_text():
                return "the kernel ended its process for lack of memory"
        return ""

    def remove(self) -> None:
        """Remove it, unless it has a process."""
        if self._path:
            with suppress(OSError):
                self._path.rmdir()
