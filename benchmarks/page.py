"""Generates docs/reference/benchmarks.md; suites that a run left out keep their sections."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from importlib import import_module
from inspect import getdoc

from benchmarks.report import HEADINGS, NUMBER_COLUMNS, Row, table

INTRODUCTION = """\
# Benchmarks

Ten results from the tables below. A ratio is Atoll's value divided by the reference's, so for a
rate, more than 1 means that Atoll is faster.
"""
METHOD = """\
## Method

`make bench` runs all suites, and `make bench ARGS="--only NAME"` runs one. With
`--page docs/reference/benchmarks.md`, it replaces their sections of this page. It refuses a page
that names another machine, kernel or Python, and any other file that is not empty.

- Absolute numbers depend on the machine, so Atoll and a reference are measured in alternating
  rounds of the same run. The ratio is the median of the rounds' ratios; it can differ from the
  ratio of the two medians shown. Single rounds vary by 20% and more.
- Atoll runs with one worker and one device, unless the suite says otherwise. nginx and Atoll both
  write an access log.
- Load generators share the cores with the servers. "32 at once" means 32 concurrent requests.
- Targets are the project's own goals and CPU budgets. Missed targets are marked.
- `make bench` also prints a CPU profile for each missed target of `clusters` and `peers`.
- The table below gives each suite's build, and the share of the cores that other processes and the
  kernel's threads used meanwhile.
"""
HEADLINES = (
    ("clusters", "2+2: GET 4 KiB, 32 at once, "),
    ("clusters", "2+2: GET 64 MiB, 1 at once, "),
    ("clusters", "2+2: PUT 4 KiB, 32 at once, "),
    ("clusters", "2+2: PUT 64 MiB, 1 at once, "),
    ("clusters", "2+2: DELETE 4 KiB, 1 at once, "),
    ("clusters", "3 copies: PUT 1 MiB, 32 at once, "),
    ("clusters", "3 copies: HEAD 4 KiB, 32 at once, "),
    ("peers", "PUT 4 KiB, 1 at once, "),
    ("volume", "4 KiB writes/s, 32 at once"),
    ("guests", "one server, POST to ssh, "),
)
"""The rows of the opening table: their suite, and the start of their name."""
REFERENCES = {"volume": "qemu-nbd"}
"""For the opening table: the references of suites whose rows do not name them."""


def section(suite: str, rows: Sequence[Row]) -> str:
    """Return the text of a suite: its description, and its table without profiles."""
    description = getdoc(import_module(f"benchmarks.{suite}"))
    results = [row for row in rows if not row["name"].lstrip().startswith("profile:")]
    return f"{description}\n\n{_markdown(table(results))}"


def sections_of(text: str) -> dict[str, str]:
    """Return the sections of a page by their headings."""
    _, *parts = re.split(r"\n## (.*)\n\n", text)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def machine_of(text: str) -> list[str]:
    """Return the description of the machine that a page was measured on; empty if it has none."""
    return sections_of(text).get("Method", "").partition("```text\n")[2].splitlines()[:-1]


def builds_of(text: str) -> dict[str, str]:
    """Return the build and the conditions with which each suite of a page was measured."""
    method = sections_of(text).get("Method", "")
    return dict(re.findall(r"^\| \[([\w.]+)\]\S+ \| (.*) \|$", method, re.M))


def page(machine: Sequence[str], sections: Mapping[str, str], builds: Mapping[str, str]) -> str:
    """Return the page, given the machine's description, and each suite's section and build."""
    rows = "".join(
        f"| [{suite}](#{suite.replace('.', '')}) | {builds[suite]} |\n" for suite in sections
    )
    method = f"{METHOD}\n| suite | measured with |\n| --- | --- |\n{rows}"
    parts = [INTRODUCTION, _headlines(sections), method, "```text", *machine, "```\n"]
    return "\n".join([*parts, *(f"## {suite}\n\n{text}" for suite, text in sections.items())])


def _headlines(sections: Mapping[str, str]) -> str:
    """Return the opening table; rows that were never measured are left out."""
    fields = [(*HEADINGS[:4], "suite")]
    for suite, start in HEADLINES:
        if line := re.search(rf"^\| ({re.escape(start)}.*)", sections.get(suite, ""), re.M):
            name, *numbers = line[1].split("|")[:4]
            against = f", against {REFERENCES[suite]}" if suite in REFERENCES else ""
            fields.append((name.strip() + against, *numbers, f"[{suite}](#{suite})"))
    return _markdown(fields)


def _markdown(fields: Sequence[Sequence[str]]) -> str:
    headings, *body = fields
    rulers = ["---:" if column in NUMBER_COLUMNS else "---" for column in range(len(headings))]
    lines = (" | ".join(field.strip() for field in line) for line in (headings, rulers, *body))
    return "".join(f"| {line} |\n" for line in lines)
