"""A run of some suites rewrites the benchmarks page without losing the others."""

from benchmarks.page import HEADLINES, page, sections_of
from tests.schedule import ROOT

PAGE = (ROOT / "docs" / "reference" / "benchmarks.md").read_text()


def regenerate(**replacements):
    sections = sections_of(PAGE)
    machine = sections.pop("Method").split("```")[1].splitlines()[1:]
    return page(machine, sections | replacements)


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
