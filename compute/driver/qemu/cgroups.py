"""Resource limits for guests: one cgroup each, below a cgroup that is delegated to Atoll.

https://docs.kernel.org/admin-guide/cgroup-v2.html
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from atoll.errors import OperatorError

MOUNT = Path("/sys/fs/cgroup")
OWN = Path("/proc/self/cgroup")
UNIT = "atoll-guests.service"
"""A sibling of the node's unit, which could not restart if its own cgroup had limited children."""
CONTROLLERS = ("cpu", "memory", "pids")
THREADS_MAX = 512
OVERHEAD_MIB_MAX = 1024
"""The memory that QEMU may use on top of its guest's. An rlimit cannot express this: it counts
mappings, and each disk request maps a stack of 1 MiB.
"""
_PERIOD_US = 100_000
_WEIGHT_A_VCPU = 39  # the largest guest stays within the kernel's 10,000


def delegated(named: str) -> Path | None:
    """Enable controllers in the guests' parent cgroup, and return its path.

    The parent is `named`, or by default the cgroup of `UNIT`; None if that default is unusable.

    Raises:
        OperatorError: the named cgroup cannot be used.
    """
    try:
        own = OWN.read_text().rpartition("::/")[2].strip()
        parent = Path(named) if named else (MOUNT / own).with_name(UNIT)
        if lacking := set(CONTROLLERS) - set((parent / "cgroup.controllers").read_text().split()):
            raise OSError(0, f"it lacks the controllers {', '.join(sorted(lacking))}")
        (parent / "cgroup.subtree_control").write_text(" ".join(f"+{one}" for one in CONTROLLERS))
    except OSError as error:
        if named:
            reason = f"{named} is not an empty, delegated cgroup v2: {error.strerror}"
            raise OperatorError(f"compute.cgroup: {reason}") from error
        return None
    return parent


class Cgroup:
    """The cgroup of one guest; a no-op without a parent. Methods raise `OSError`."""

    def __init__(self, parent: Path | None, guest_id: str) -> None:
        self._path = parent / guest_id if parent else None

    def confine(self, pid: int | None, vcpus: int, memory_mib: int) -> None:
        """Set the limits for a guest's size, and move its process into the cgroup."""
        if self._path is None or not pid:
            return
        self._path.mkdir(exist_ok=True)
        memory = f"{memory_mib + OVERHEAD_MIB_MAX}M"
        values = {
            "memory.max": memory,
            **({"memory.swap.max": memory} if (self._path / "memory.swap.max").exists() else {}),
            "pids.max": THREADS_MAX,
            "cpu.max": f"{(vcpus + 1) * _PERIOD_US} {_PERIOD_US}",  # plus one for devices
            "cpu.weight": vcpus * _WEIGHT_A_VCPU,
            "cgroup.procs": pid,
        }
        for name, value in values.items():
            (self._path / name).write_text(str(value))

    def cause_of_death(self) -> str:
        """Return a message if the OOM killer ended the process, otherwise ""."""
        with suppress(FileNotFoundError):
            if self._path and "oom_kill 0\n" not in (self._path / "memory.events").read_text():
                return "the kernel ended its process for lack of memory"
        return ""

    def remove(self) -> None:
        """Delete the cgroup, unless it still contains a process."""
        if self._path:
            with suppress(OSError):
                self._path.rmdir()
