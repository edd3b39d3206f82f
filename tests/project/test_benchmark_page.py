"""A run of some suites rewrites the benchmarks page without losing the others."""

import pytest

from benchmarks import __main__ as command
from benchmarks.page import HEADLINES, machine_of, page, sections_of
from tests.schedule import ROOT

PAGE = (ROOT / "docs" / "reference" / "benchmarks.md").read_text()


def regenerate(**replacements):
    sections = sections_of(PAGE)
    del sections["Method"]
    return page(machine_of(PAGE), sections | replacements)


def test_the_page_is_unchanged_without_new_results():
    assert regenerate() == PAGE


def test_the_page_opens_with_all_headlines():
    assert PAGE.partition("## Method")[0].count("](#") == len(HEADLINES) == 10


def test_a_new_result_replaces_its_section_and_its_headline():
    row = "| one server, POST to ssh, s | 1.23 |  |  |"
    text = regenerate(guests=f"{row} <= 9 | ok |\n")
    assert f"{row} [guests](#guests) |" in text
    before, after = sections_of(PAGE), sections_of(text)
    assert [suite for suite in before if before[suite] != after[suite]] == ["guests"]


@pytest.mark.parametrize("only", [["--only=ring"], []], ids=["one suite", "all suites"])
@pytest.mark.parametrize("text", [PAGE, "# My notes\n"], ids=["another machine", "another file"])
def test_only_a_page_of_this_machine_is_updated(tmp_path, monkeypatch, only, text):
    (file := tmp_path / "page.md").write_text(text)
    monkeypatch.setattr(command, "SUITES", ("ring",))
    monkeypatch.setattr(command, "describe", lambda _: ["another CPU"])
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr("sys.argv", ["benchmarks", *only, f"--page={file}"])
    with pytest.raises(SystemExit, match="not a page of results from this"):
        command.main()
    assert file.read_text() == text
