"""Fills the templates beside this module, and writes the files."""

from __future__ import annotations

import math
import re
from pathlib import Path

from jinja2 import Environment, FileSystemLoader, StrictUndefined

from benchmarks.machine import OTHERS_MAX
from benchmarks.page.ratios import loss_in_words, peer_ratios
from benchmarks.page.results import PAGE, PUBLISHED, ROOT, Results, read_results, release_commit
from benchmarks.page.tables import Tables
from benchmarks.peers.stores import GARAGE, MINIO

README = ROOT / "README.md"


def page_text(results: Results, stem: str = PAGE.stem) -> str:
    """Return the page; its chart and its data file share its stem."""
    commits: dict[str, list[str]] = {}
    for suite, result in results.items():
        commits.setdefault(result.conditions.commit, []).append(suite)
    return _render(
        "page.md.j2",
        results,
        stem=stem,
        minio=MINIO[:10],
        garage=GARAGE,
        commits=commits,
        machines=dict.fromkeys("\n".join(one.conditions.machine) for one in results.values()),
        missing=[suite for suite in PUBLISHED if suite not in results],
        others_max=f"{OTHERS_MAX:.0%}",
        busy=[
            f"`{name}` ({'unknown' if one.others is None else format(one.others, '.0%')})"
            for name, one in results.items()
            if one.others is None or one.others > OTHERS_MAX
        ],
    )


def readme_text(results: Results) -> str:
    """Return the README with its section on performance rewritten."""
    ratios = [ratio for group in peer_ratios(results).values() for ratio in group]
    section = _render("readme.md.j2", results, ratios=ratios)
    pattern = r"(?s)(?<=## Performance\n).*?(?=\n## )"
    return re.sub(pattern, lambda _: section, README.read_text())


def _render(template: str, results: Results, **variables: object) -> str:
    environment = Environment(
        loader=FileSystemLoader(Path(__file__).parent),
        undefined=StrictUndefined,
        trim_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters["rounded_down"] = lambda ratio: math.floor(10 * ratio) / 10
    environment.filters["loss_in_words"] = loss_in_words
    return environment.get_template(template).render(
        tables=Tables(results), commit=release_commit(results), **variables
    )


def write_page(page: Path) -> None:
    """Render a page and its chart from its data file; the manual's page updates the README too."""
    from benchmarks.page.chart import draw  # tests and runs that only print need no matplotlib

    results = read_results(page)
    page.write_text(page_text(results, page.stem))
    draw(results, page.with_suffix(".svg"))
    if page.resolve() == PAGE.resolve() and results.keys() >= set(PUBLISHED):
        README.write_text(readme_text(results))
