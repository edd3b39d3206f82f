"""Renders what the tests of clients proved into docs/; `make docs` runs it.

Each door's page has a table between two markers. It says nothing that no test proves:
`test_client_table.py` compares it with what the tests claim. What was not tried anew stays as the
page has it, so a run of some of the tests takes nothing away.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TypeAlias

from tests.clients.clients import CLIENTS

Row: TypeAlias = Mapping[str, str]
"""What became of a feature with a version of a client: client, version, feature, outcome; door."""

ROOT = Path(__file__).parents[2]
PAGES = {door: ROOT / "docs/reference" / f"{door}.md" for door in ("s3", "swift")}
"""The page of each door; the tests of its clients lie in a folder of the same name."""
RESULTS = ROOT / "build" / "client_results.json"
BEGIN, END = "<!-- clients: begin -->\n", "<!-- clients: end -->\n"
_ROW = re.compile(r"^\| (.+?) \| (.+?) \| (.+?) \|$", re.MULTILINE)
_CLIENT = re.compile(r"(.+?) ([\d.]+(?: and [\d.]+)*)(?:, |$)")
_HEAD = "| feature | status | with |\n| --- | --- | --- |\n"


def render(rows: Iterable[Row]) -> str:
    """Return the table: a line for each feature and status, with its clients and versions."""
    cells: dict[tuple[str, str], dict[str, list[str]]] = {}
    for row in rows:
        status = "passes" if row["outcome"] == "passed" else row["outcome"]
        clients = cells.setdefault((row["feature"], status), {})
        clients.setdefault(row["client"], []).append(row["version"])
    lines = []
    for (feature, status), clients in cells.items():
        tried = [f"{name} {' and '.join(sorted(versions))}" for name, versions in clients.items()]
        lines.append(f"| {feature} | {status} | {', '.join(sorted(tried, key=str.lower))} |\n")
    return _HEAD + "".join(sorted(lines, key=str.lower))


def rows_of(page: str) -> list[Row]:
    """Return what a page's table says, as `render` was given it."""
    table = page.partition(BEGIN)[2].partition(END)[0]
    names = ("client", "version", "feature", "outcome")
    return [
        dict(zip(names, (client, version, feature, _outcome(status)), strict=True))
        for feature, status, clients in _ROW.findall(table)
        for client, versions in _CLIENT.findall(clients)
        for version in versions.split(" and ")
    ]


def passes(page: str) -> set[tuple[str, str]]:
    """Return the features and clients, versions aside, of which a page says that they pass."""
    return {(row["feature"], row["client"]) for row in rows_of(page) if row["outcome"] == "passed"}


def merge(shown: Iterable[Row], tried: Iterable[Row]) -> list[Row]:
    """Return what was tried, and of what a page shows all that it does not replace.

    A client may be there in several versions. One that was not tried stays as long as it is pinned.
    """
    found = {(row["client"], row["feature"], row["version"]): row for row in tried}
    replaced = {key[:2] for key in found}
    pinned = {(one.title, one.version) for one in CLIENTS.values() if one.environment}
    kept = (
        row
        for row in shown
        if (row["client"], row["feature"]) not in replaced
        or (row["client"], row["version"]) in pinned
    )
    return [
        *({(row["client"], row["feature"], row["version"]): row for row in kept} | found).values()
    ]


def _outcome(status: str) -> str:
    return "passed" if status == "passes" else status


def main() -> None:
    """Put the last results into the pages."""
    if not RESULTS.exists():
        sys.stderr.write("docs/ keeps its tables of clients: no test of them has run\n")
        return
    results = json.loads(RESULTS.read_text())
    for door, path in PAGES.items():
        page = path.read_text(encoding="utf-8")
        before, begin, rest = page.partition(BEGIN)
        after = rest.partition(END)[2]
        table = render(merge(rows_of(page), [row for row in results if row["door"] == door]))
        path.write_text(before + begin + table + END + after, encoding="utf-8")


if __name__ == "__main__":
    main()
