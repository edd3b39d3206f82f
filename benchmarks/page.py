"""Generates docs/reference/benchmarks.md from the results of a run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from importlib import import_module
from inspect import getdoc

from benchmarks.report import HEADINGS, NUMBER_COLUMNS, Row, cells, table

INTRODUCTION = """\
# Benchmarks

Ten results from the tables below. A ratio is Atoll's value divided by the reference's, so for a
rate, more than 1 means that Atoll is faster.
"""
METHOD = """\
## Method

`make bench` runs all suites, and `make bench ARGS="--only NAME"` runs one. To regenerate this page,
run `make bench ARGS="--page docs/reference/benchmarks.md"`.

- Absolute numbers depend on the machine, so Atoll and a reference are measured in alternating
  rounds of the same run. The ratio is the median of the rounds' ratios; it can differ from the
  ratio of the two medians shown.
- Atoll runs with one worker and one device, unless the suite says otherwise. nginx and Atoll both
  write an access log.
- Load generators (`wrk` for small objects, threads for large ones) share the cores with the
  servers. "32 at once" means 32 concurrent requests.
- Targets are the project's own goals and CPU budgets. Missed targets are marked.
"""
HEADLINES = (
    ("peers", "GET 4 KiB, 32 at once, "),
    ("peers", "GET 64 MiB, 32 at once, "),
    ("peers", "PUT 4 KiB, 1 at once, "),
    ("peers", "PUT 4 KiB, 32 at once, "),
    ("peers", "PUT 64 MiB, 32 at once, "),
    ("peers", "GET 64 MiB for the first time, 32 at once, "),
    ("cluster", "PUT 4 KiB, "),
    ("volume", "4 KiB writes/s, 32 at once"),
    ("identity", "validate a token, "),
    ("guests", "one server, POST to ssh, "),
)
"""The rows of the opening table: their suite, and the start of their name."""
REFERENCES = {"volume": "qemu-nbd", "identity": "Keystone"}
"""For the opening table: the references of suites whose rows do not name them."""


def page(date: str, machine: Sequence[str], results: Mapping[str, Sequence[Row]]) -> str:
    """Return the page, given the run's date, its description, and the rows of each suite."""
    parts = [INTRODUCTION, *_headlines(results), "", METHOD]
    parts += [f"Measured on {date}:\n", "```text", *machine, "```"]
    for suite, rows in results.items():
        parts += [f"\n## {suite}\n", f"{getdoc(import_module(f'benchmarks.{suite}'))}\n"]
        parts += _markdown(table(rows))
    return "\n".join(parts) + "\n"


def _headlines(results: Mapping[str, Sequence[Row]]) -> list[str]:
    """Return the opening table; rows that the run did not measure are left out."""
    opening = [_line(("suite", *HEADINGS[:4])), "| --- | --- |" + " ---: |" * 3]
    for suite, start in HEADLINES:
        for row in results.get(suite, ()):
            if row["name"].startswith(start):
                name, *numbers = cells(row)[:4]
                against = f", against {REFERENCES[suite]}" if suite in REFERENCES else ""
                opening.append(_line((f"[{suite}](#{suite})", name + against, *numbers)))
    return opening


def _markdown(fields: Sequence[Sequence[str]]) -> list[str]:
    headings, *body = fields
    rulers = ["---:" if column in NUMBER_COLUMNS else "---" for column in range(len(headings))]
    return [_line(line) for line in (headings, rulers, *body)]


def _line(fields: Sequence[str]) -> str:
    return "| " + " | ".join(field.strip() for field in fields) + " |"
