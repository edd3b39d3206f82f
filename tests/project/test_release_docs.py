"""The manual names releases by number, and agrees with the table of releases."""

import re
from pathlib import Path

from atoll.releases import RELEASES
from tests.project.source_tree import ROOT
from tests.project.test_docs import DOCS, each_page, prose

COMMIT = re.compile(r"(?<![\w-])(?=\d*[a-f])(?=[a-f]*\d)(?:[0-9a-f]{7,12}|[0-9a-f]{40})(?![\w-])")
NOT_COMMITS = {"a11a5000"}  # the prefix of metering's aliases
MAY_NAME_COMMITS = {
    DOCS / "reference/releases.md": r"^\| \d[^\n]*",
    DOCS / "reference/benchmarks.md": r"^## Method.*",
    DOCS / "dev/testing.md": r"`[\w./]+/[^`]*`",  # the folders of frozen releases
}


@each_page
def test_releases_are_named_by_number(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    if exempt := MAY_NAME_COMMITS.get(page):
        text = re.sub(exempt, "", text, flags=re.MULTILINE | re.DOTALL)
    assert not set(COMMIT.findall(text)) - NOT_COMMITS


def test_the_table_of_releases_matches_the_code() -> None:
    rows = rf"^\| ([\d.]+) \| ({COMMIT.pattern}) \|"
    assert dict(re.findall(rows, prose(DOCS / "reference/releases.md"), re.MULTILINE)) == RELEASES


def test_the_changelog_has_the_same_headings_for_each_release() -> None:
    _, _current, *sections = parts = prose(ROOT / "CHANGELOG.md").split("\n## ")
    assert [section.partition("\n")[0] for section in sections] == list(reversed(RELEASES))
    order = ["Before upgrading", "Highlights", "What got worse"]
    order += ["Security", "Added", "Changed", "Fixed"]
    for section in parts:
        headings = re.findall(r"^### (.*)", section, re.MULTILINE)
        assert headings == [heading for heading in order if heading in headings]
