"""The capacity of the local machine, for drivers that run guests on it."""

from __future__ import annotations

import os
from pathlib import Path

from compute.driver.interface import Feature, Host


def this_host(
    kind: str,
    version: tuple[int, int, int],
    accelerator: str,
    cpu: str,
    features: tuple[Feature, ...],
) -> Host:
    """Return the local machine's `Host` description, with the given hypervisor details."""
    major, minor, micro = version
    return Host(
        kind=kind,
        version=1_000_000 * major + 1000 * minor + micro,
        accelerator=accelerator,
        cpu=cpu,
        features=features,
        vcpus=len(os.sched_getaffinity(0)),
        memory_mib=os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2**20,
        booted_s=int(Path("/proc/stat").read_bytes().partition(b"\nbtime")[2].split()[0]),
    )
