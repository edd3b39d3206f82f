"""Names of projects never become formulas in a table."""

import pytest

from atoll.spreadsheets import as_text


@pytest.mark.parametrize("name", ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", "\r=1", "\n=1"])
def test_formulas_stay_texts(name: str) -> None:
    assert as_text(name) == f"'{name}"


@pytest.mark.parametrize("name", ["", "demo", "a=b", "Ünal & Söhne"])
def test_other_texts_stay_as_they_are(name: str) -> None:
    assert as_text(name) == name
