"""Reads the status of members and listeners from a load balancer's HAProxy, in Octavia's terms."""

from __future__ import annotations

import csv
import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TypedDict

DEADLINE_S = 2
_ANSWER_SIZE_BYTES_MAX = 16 * 2**20
_COUNTERS = {
    "bytes_in": "bin",
    "bytes_out": "bout",
    "total_connections": "stot",
    "request_errors": "ereq",
}
_CARRIED = "carried.json"


class Statistics(TypedDict):
    """The runtime state of a load balancer.

    Attributes:
        members: the operating status, by member id.
        listeners: the counters, by listener id.
    """

    members: dict[str, str]
    listeners: dict[str, dict[str, int]]


def statistics(folder: Path) -> Statistics | None:
    """Return the statistics of the HAProxy in a folder, or None if it does not respond."""
    try:
        with socket.socket(socket.AF_UNIX) as sock:
            sock.settimeout(DEADLINE_S)
            sock.connect(str(folder / "stats"))
            sock.sendall(b"show stat\n")
            with sock.makefile() as response:
                lines = response.read(_ANSWER_SIZE_BYTES_MAX).removeprefix("# ").split("\n")[:-1]
    except OSError:
        return None
    carried = {}
    with suppress(FileNotFoundError, ValueError):
        carried = json.loads((folder / _CARRIED).read_text())
    result = Statistics(members={}, listeners={})
    for row in csv.DictReader(lines):
        if row["svname"] == "FRONTEND":
            old = carried.get(row["pxname"], {})
            counted = {name: int(row[key]) + old.get(name, 0) for name, key in _COUNTERS.items()}
            result["listeners"][row["pxname"]] = counted | {"active_connections": int(row["scur"])}
        elif row["svname"] != "BACKEND":
            result["members"][row["svname"]] = _status(row)
    return result


@contextmanager
def carrying_over(folder: Path) -> Iterator[None]:
    """Preserve a balancer's counters across a reload, as the new process starts at 0."""
    before = statistics(folder)
    yield
    if before is not None:
        (folder / _CARRIED).write_text(json.dumps(before["listeners"]))


def _status(row: dict[str, str]) -> str:
    if row["status"].startswith("DOWN"):
        return "ERROR"
    if row["weight"] == "0":
        return "DRAINING"
    return "NO_MONITOR" if row["status"] == "no check" else "ONLINE"
