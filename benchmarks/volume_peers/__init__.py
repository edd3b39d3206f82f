"""A volume of 512 MiB against Ceph RBD with three replicas, and on one node against `qemu-nbd`.

Atoll has its default settings. Ceph has three BlueStore OSDs with SSD settings and 1 GiB of cache
each. Both encrypt the traffic between nodes; that of the client is encrypted only for Atoll, in the
rows "over TCP". Ceph syncs each write, so only the others get flushes. Reads are of closed
segments. *Cold*: the page cache and BlueStore's caches were dropped, and no block is read twice;
Atoll keeps its map. *Aged*: all data was overwritten in random pieces of 16 KiB. CPU time and disk
bytes are the servers'; for 1 MiB writes they include closing the segments, but the rate does not.
Unflushed writes are in one page cache for Atoll, and on three disks for Ceph. All nodes share one
disk and have no network delay, and Ceph is designed for more cores.
"""

from __future__ import annotations

from benchmarks.load import program
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows

_PACKAGES = {
    "fio": "fio",
    "qemu-nbd": "qemu-utils",
    "ceph-mon": "ceph-mon",
    "ceph-osd": "ceph-osd",
    "rbd": "ceph-common",
}


def run(quick: bool) -> list[Row]:
    """Measure all rows.

    Raises:
        NotInstalledError: a program is missing, or this user is not root.
    """
    for name, package in _PACKAGES.items():
        program(name, package)
    return sandboxed_rows(f"{__name__}.contest", "--rounds", "1" if quick else "3")
