"""What a guest has used, as its monitor and the kernel tell (proc_pid_stat(5))."""

from __future__ import annotations

import os
from pathlib import Path

from compute.driver.interface import Diagnostics, DiskCounters
from compute.driver.qemu.devices import MIB, device_id
from compute.driver.qemu.monitor import Monitor

_USER_TICKS, _SYSTEM_TICKS, _START_TICKS, _RESIDENT_PAGES = 14, 15, 22, 24


async def diagnose(monitor: Monitor, pid: int) -> Diagnostics:
    """Return what the guest of a process has used; raises `OSError` if that has ended."""
    disks = {}
    for entry in await monitor.ask("query-blockstats"):
        if id_ := device_id(entry.get("node-name", "")):
            counts = entry["stats"]
            disks[id_] = DiskCounters(
                read_bytes=counts["rd_bytes"],
                read_requests=counts["rd_operations"],
                write_bytes=counts["wr_bytes"],
                write_requests=counts["wr_operations"],
                errors_count=counts["failed_rd_operations"] + counts["failed_wr_operations"],
            )
    cpus = await monitor.ask("query-cpus-fast")
    threads = [_stat(f"{pid}/task/{cpu['thread-id']}") for cpu in cpus]
    process, ticks_a_s = _stat(str(pid)), os.sysconf("SC_CLK_TCK")
    now_s = float(Path("/proc/uptime").read_bytes().split()[0])
    return Diagnostics(
        uptime_s=int(now_s - process[_START_TICKS] / ticks_a_s),
        cpu_times_ns=tuple(
            (one[_USER_TICKS] + one[_SYSTEM_TICKS]) * 10**9 // ticks_a_s for one in threads
        ),
        memory_mib=sum((await monitor.ask("query-memory-size-summary")).values()) // MIB,
        memory_used_mib=process[_RESIDENT_PAGES] * os.sysconf("SC_PAGE_SIZE") // MIB,
        disks=disks,
        macs=tuple(one["main-mac"] for one in await monitor.ask("query-rx-filter")),
    )


def _stat(task: str) -> dict[int, int]:
    """Return the numbers that follow a task's name and state, by their places in the manual."""
    fields = Path(f"/proc/{task}/stat").read_bytes().rpartition(b")")[2].split()
    return dict(enumerate(map(int, fields[1:]), start=4))
