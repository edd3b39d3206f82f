"""What a load balancer's HAProxy tells of its members and listeners, in Octavia's terms."""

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
    """How a balancer does.

    Attributes:
        members: id → operating status.
        listeners: id → counters.
    """

    members: dict[str, str]
    listeners: dict[str, dict[str, int]]


def statistics(folder: Path) -> Statistics | None:
    """Return how the balancer of a folder does, or nothing if it does not answer."""
    try:
        with socket.socket(socket.AF_UNIX) as sock:
            sock.settimeout(DEADLINE_S)
            sock.connect(str(folder / "stats"))
            sock.sendall(b"show stat\n")
            with sock.makefile() as answer:
                lines = answer.read(_ANSWER_SIZE_BYTES_MAX).removeprefix("# ").split("\n")[:-1]
    except OSError:
        return None
    carried = {}
    with suppress(FileNotFoundError, ValueError):
        carried = json.loads((folder / _CARRIED).read_text())
    found = Statistics(members={}, listeners={})
    for row in csv.DictReader(lines):
        if row["svname"] == "FRONTEND":
            old = carried.get(row["pxname"], {})
            counted = {name: int(row[key]) + old.get(name, 0) for name, key in _COUNTERS.items()}
            found["listeners"][row["pxname"]] = counted | {"active_connections": int(row["scur"])}
        elif row["svname"] != "BACKEND":
            found["members"][row["svname"]] = _status(row)
    return found


@contextmanager
def carrying_over(folder: Path) -> Iterator[None]:
    """Keep a balancer's counters while its process is replaced by one that begins at 0."""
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
