"""Every comparison with another store, oriented so that more than 1 is better for Atoll."""

from __future__ import annotations

import hashlib
import json
import math
import re
from typing import NamedTuple

from benchmarks.page.results import Results
from benchmarks.report import Row

GROUPS = (
    ("Four nodes, 2+2 fragments", "clusters", r"2\+2: "),
    ("Three nodes, 3 copies", "clusters", "3 copies: "),
    ("Three sites", "three_sites", ""),
    ("Slow disks", "disks.throttled", ""),
    ("One node", "peers", "one node: "),
    ("Volumes on three nodes", "volume_peers", "(?!one node)"),
    ("Volumes on one node", "volume_peers", "one node, against qemu-nbd: "),
)
"""A title, a suite, and a pattern for the start of its rows' names, which labels omit."""
_COST = re.compile(r"\bms\b|per request")


class Ratio(NamedTuple):
    """A row as the chart shows it."""

    label: str
    peer: str
    advantage: float
    cpu_advantage: float | None
    row: Row


def peer_ratios(results: Results) -> dict[str, list[Ratio]]:
    """Return the comparisons by the titles of their groups."""
    groups: dict[str, list[Ratio]] = {}
    for title, suite, start in GROUPS:
        peer = "Ceph"  # the only peer that rows do not name
        for row in results[suite].rows if suite in results else ():
            name, ratio = row["name"].strip(), row["ratio"]
            if not (prefix := re.match(start, name)) or ratio is None:
                continue
            if named := re.search(r"against ([\w-]+)", name):
                peer = named[1]
            label = name[prefix.end() :].partition(" against ")[0]
            if name.endswith("does not sync"):
                label += " (peer does not sync)"
            ours_ms, theirs_ms = row.get("cpu_ms", (0, 0))
            advantage = 1 / ratio if _COST.search(name) else ratio
            cpu = theirs_ms / ours_ms if ours_ms else None
            groups.setdefault(title, []).append(Ratio(label, peer, advantage, cpu, row))
    return groups


def loss_in_words(ratio: Ratio) -> str:
    """Return a clause that says by how much Atoll loses a comparison, rounded up."""
    factor = math.ceil(10 / ratio.advantage) / 10
    if cpu := re.fullmatch(r"(.*): CPU ms of (.*)", ratio.label):
        return f"{cpu[2]} with {cpu[1]} takes {factor} times as much CPU time as in {ratio.peer}"
    if request := re.fullmatch(r"(\w+), ms", ratio.label):
        return f"{request[1]} takes {factor} times as long as in {ratio.peer}"
    if rate := re.fullmatch(r"([A-Z]+) (.*), (\d+) clients?, \w+/s(.*)", ratio.label):
        method, size, count, remark = rate.groups()
        clients = f"one client {method}s" if count == "1" else f"{count} clients {method}"
        clause = f"{ratio.peer} is {factor} times as fast, when {clients} an object of {size}"
        return f"{clause}, but {ratio.peer} does not sync that to the disk" if remark else clause
    return f'{ratio.peer} does {factor} times as well, in the benchmark "{ratio.label}"'


def fingerprint(results: Results) -> str:
    """Return a digest that the chart carries, so that tests can check it without matplotlib."""
    return hashlib.sha256(json.dumps([results, peer_ratios(results)]).encode()).hexdigest()
