"""The tables and figures that the templates ask for."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from operator import attrgetter, itemgetter

from benchmarks.page.ratios import GROUPS, peer_ratios
from benchmarks.page.results import Results
from benchmarks.report import Row, cells, format_number


@dataclass(frozen=True)
class Tables:
    """Selects and summarizes results; every table shows or counts its suites' missed targets."""

    results: Results

    def rows(self, suite: str, start: str = "") -> list[Row]:
        """Return the rows whose names start with a text."""
        rows = self.results[suite].rows if suite in self.results else []
        return [row for row in rows if row["name"].startswith(start)]

    def versions(self, *suites: str) -> str:
        """Return the versions of Atoll that these suites measured, or else all suites."""
        results = (one for name, one in self.results.items() if name in suites or not suites)
        return " and ".join(sorted({result.conditions.version for result in results}))

    def full(self, *suites: str, omit: str = "^$") -> str:
        """Return a table of all rows, except those that match a pattern and miss no target."""
        return self._select(
            suites, lambda row: row["ok"] is False or not re.search(omit, row["name"])
        )

    def standalone(self, *suites: str) -> str:
        """Return a table of the rows that have no reference, and so are not in the chart."""
        return self._select(suites, lambda row: row["ratio"] is None)

    def targeted(self, *suites: str) -> str:
        """Return a table of the rows that have a target."""
        return self._select(suites, lambda row: bool(row["target"]))

    def _select(self, suites: Sequence[str], is_shown: Callable[[Row], bool]) -> str:
        body = []
        for row in (row for suite in suites for row in self.rows(suite) if is_shown(row)):
            *figures, target, _ = cells(row)
            target = target.removeprefix("ratio ").replace(">= ", "≥").replace("<= ", "≤")
            body.append((*figures, f"{target} **missed**" if row["ok"] is False else target))
        return self._table(suites, ("", "measured", "reference", "ratio", "target"), body)

    def peers(self) -> str:
        """Return the worst row and the counts of each group of the chart."""
        body = []
        for title, ratios in peer_ratios(self.results).items():
            worst = min(ratios, key=attrgetter("advantage"))
            losses = f"{sum(one.advantage < 1 for one in ratios)} of {len(ratios)}"
            figure = f"{format_number(worst.advantage)} against {worst.peer} ({worst.label})"
            body.append((title, losses, _misses(one.row for one in ratios), figure))
        suites = dict.fromkeys(suite for _, suite, _ in GROUPS)
        return self._table(
            suites, ("", "Atoll is behind in", "missed targets", "its worst ratio"), body
        )

    def impaired(self) -> str:
        """Return the worst slowdowns under each fault, with the peer's worst."""
        body = []
        for fault in dict.fromkeys(row["name"].partition(":")[0] for row in self.rows("impaired")):
            rows = self.rows("impaired", f"{fault}:")
            body.append((fault, _slowest(rows, "median"), _slowest(rows, "p99")))
        return self._table(["impaired"], ("", "median", "99th percentile"), body)

    def cpu(self, *loads: str) -> str:
        """Return the CPU time of some requests, for each cluster."""
        policies = ("3 copies", "2+2")
        body = []
        for load in loads if self.rows("clusters") else ():
            rows = (self.rows("clusters", f"{policy}: {load}")[0] for policy in policies)
            body.append((load, *(format_number(row["cpu_ms"][0]) for row in rows)))
        return self._table(["clusters"], ("CPU ms per request, all nodes", *policies), body)

    def _table(
        self, suites: Iterable[str], headings: Sequence[str], body: Sequence[Sequence[str]]
    ) -> str:
        """Return Markdown without empty columns, and say where the method was not the page's."""
        if not body:
            return "Not measured."
        columns = [
            (heading, "---", *fields)
            for heading, *fields in zip(headings, *body, strict=True)
            if any(fields)
        ]
        lines = [f"| {' | '.join(map(str.strip, line))} |" for line in zip(*columns, strict=True)]
        notes = [
            f"`{suite}`: {', '.join(self.results[suite].conditions.deviations)}."
            for suite in suites
            if suite in self.results and self.results[suite].conditions.deviations
        ]
        return "\n".join([*lines, "", "**Deviations.**", *notes] if notes else lines)


def _misses(rows: Iterable[Row]) -> str:
    verdicts = [row["ok"] for row in rows if row["ok"] is not None]
    return f"{verdicts.count(False)} of {len(verdicts)}" if verdicts else "no targets"


def _slowest(rows: Sequence[Row], percentile: str) -> str:
    rows = [row for row in rows if f", {percentile} " in row["name"]]
    worst = max(rows, key=itemgetter("ratio"))
    text = f"Atoll {worst['ratio']:.1f} ({worst['name'].partition(': ')[2].partition(',')[0]})"
    peers = re.findall(r"\((\w+): ([\d.]+)\)", " ".join(row["name"] for row in rows))
    return f"{text}; {' '.join(max(peers, key=lambda peer: float(peer[1])))}" if peers else text
