"""The data file: every row of the published suites, and the conditions of each suite."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from atoll import IS_COMPILED, __version__
from atoll.compiled import build_kind, is_current
from benchmarks.machine import describe
from benchmarks.report import Row

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/reference/benchmarks.md"
PUBLISHED = (  # short suites first, so that a broken setup fails early
    "footprint",
    "node_tls",
    "repair",
    "failover",
    "overload",
    "three_sites",
    "impaired",
    "volume_peers",
    "clusters",
    "peers",
    "writes_interpreted",
    "disks.throttled",
    "disks.aging",
    "disks.space",
    "disks.memory",
    "idle_nodes",
    "volume_memory",
    "volume_neighbours",
    "volume_full",
)
MODIFIED = "uncommitted changes"
_NOT_THE_PRODUCT = (
    *(":!docs", ":!*.md", ":!benchmarks", ":!Makefile"),
    *(":!tests", ":!tools/long*", ":!storage/simulation"),
)


class Conditions(NamedTuple):
    """What was measured, and where; a release's figures have no deviations."""

    commit: str
    deviations: list[str]
    machine: list[str]
    version: str = "unknown"

    @property
    def build(self) -> str:
        """The commit and the deviations, in words."""
        return ", ".join((self.commit, *self.deviations))


class Result(NamedTuple):
    """One run of a suite; `others` is the share of the cores that other work used, if known."""

    conditions: Conditions
    others: float | None
    rows: list[Row]


Results = Mapping[str, Result]


def current_conditions(quick: bool) -> Conditions:
    """Return the conditions of a suite that starts now.

    The commit is the last one that changed the product, so that a fix to a test or to one suite
    does not discard hours of results.
    """
    commit = _git("log", "-1", "--format=%h", "--abbrev=8", "--", *_NOT_THE_PRODUCT)
    deviations = {
        # A run rewrites the manual itself.
        MODIFIED: not commit or _git("status", "-s", "-uno", "--", ":!docs", ":!README.md"),
        "--quick": quick,
        "no optimized build": build_kind(IS_COMPILED and is_current()) != "optimized",
    }
    found = [name for name, applies in deviations.items() if applies]
    return Conditions(commit or "unknown", found, describe(ROOT), __version__)


def _git(*words: str) -> str:
    return subprocess.run(("git", *words), cwd=ROOT, capture_output=True, text=True).stdout.strip()


def pending(results: Results, conditions: Conditions) -> list[str]:
    """Return the published suites that have no result under these conditions."""
    if MODIFIED in conditions.deviations:  # the code may differ, though the commit does not
        return list(PUBLISHED)
    done = {name for name, result in results.items() if result.conditions == conditions}
    return [name for name in PUBLISHED if name not in done]


def release_commit(results: Results) -> str | None:
    """Return the commit, if all suites measured it on one machine and without deviations."""
    first = next(iter(results.values())).conditions
    return None if first.deviations or pending(results, first) else first.commit


def read_results(page: Path) -> dict[str, Result]:
    """Return the results behind a page; a new page has none."""
    file = page.with_suffix(".jsonl")
    results = {}
    for record in map(json.loads, file.read_text().splitlines() if file.exists() else ()):
        if isinstance(record, dict):
            suite, others = record.pop("suite"), record.pop("others")
            results[suite] = Result(Conditions(**record), others, [])
        else:
            results[suite].rows.append(Row(zip(Row.__annotations__, record, strict=False)))
    return results


def write_results(page: Path, results: Results) -> None:
    """Replace a page's data file: an object for each suite, then an array for each of its rows."""
    records: list[object] = []
    for suite in (name for name in PUBLISHED if name in results):
        conditions, others, rows = results[suite]
        records.append({"suite": suite, "others": others, **conditions._asdict()})
        records += (
            [row[field] for field in Row.__annotations__ if field in row]
            for row in rows
            if not row["name"].lstrip().startswith("profile:")
        )
    partial = page.with_suffix(".partial")
    partial.write_text("".join(json.dumps(record) + "\n" for record in records))
    partial.replace(page.with_suffix(".jsonl"))
