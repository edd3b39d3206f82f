"""The tables of clients in docs/ say what the tests prove, no more and no less."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.client_table import BEGIN, END, PAGES, Row, merge, passes, render, rows_of
from tests.clients.clients import CLIENTS

HERE = Path(__file__).parent
ADVICE = "run tests/clients, then `make docs`; take out by hand what no test claims any more"


def test_a_line_for_each_feature_and_status() -> None:
    rows = [
        {"client": "b", "version": "2.0", "feature": "copy", "outcome": "passed"},
        {"client": "b", "version": "1.10", "feature": "copy", "outcome": "passed"},
        {"client": "a c", "version": "3.1", "feature": "copy", "outcome": "passed"},
        {"client": "a c", "version": "3.1", "feature": "ACLs", "outcome": "failed"},
    ]
    assert render(rows).splitlines()[2:] == [
        "| ACLs | failed | a c 3.1 |",
        "| copy | passes | a c 3.1, b 1.10 and 2.0 |",
    ]
    page = f"text\n{BEGIN}{render(rows)}{END}| x | passes | y |\n"
    assert passes(page) == {("copy", "a c"), ("copy", "b")}


def row(client: str, version: str, feature: str = "copy", outcome: str = "passed") -> Row:
    return {"client": client, "version": version, "feature": feature, "outcome": outcome}


def test_what_was_not_tried_stays() -> None:
    old, new = CLIENTS["awscli-2024"].version, CLIENTS["awscli"].version
    shown = [row("awscli", old), row("awscli", new), row("awscli", "1.0"), row("rclone", "1.60")]
    shown += [
        row("s3fs (FUSE)", "1.90", "mount"),
        row("MinIO's Python SDK", "7.2", outcome="failed"),
    ]
    page = f"{BEGIN}{render(shown)}{END}"
    assert render(rows_of(page)) == render(shown)
    tried = [row("awscli", new, outcome="failed"), row("rclone", "1.61")]
    assert render(merge(rows_of(page), tried)) == render(
        [row("awscli", old), *tried, *shown[4:]],
    )


@pytest.mark.long
@pytest.mark.process  # it asks rclone and others for their versions
def test_the_pages_say_what_the_tests_claim(tmp_path: Path) -> None:
    collected = tmp_path / "claims.json"
    subprocess.run(
        [sys.executable, "-m", "pytest", "--collect-only", "-q", "-p", "no:cacheprovider", HERE],
        env={**os.environ, "ATOLL_CLIENT_RESULTS": str(collected)},
        stdout=subprocess.DEVNULL,
        check=True,
    )
    claims = json.loads(collected.read_text())
    for door, page in PAGES.items():
        claimed = {(row["feature"], row["client"]) for row in claims if row["door"] == door}
        assert passes(page.read_text(encoding="utf-8")) == claimed, ADVICE
