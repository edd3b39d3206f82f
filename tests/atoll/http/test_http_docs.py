"""docs/design/http.md names every status that the server sends by itself."""

from __future__ import annotations

import re
from pathlib import Path

import atoll.http

FOLDER = Path(atoll.http.__file__).parent
PAGE = (Path(__file__).parents[3] / "docs/design/http.md").read_text()


def test_every_status_is_documented() -> None:
    sources = "".join(path.read_text() for path in FOLDER.glob("*.py"))
    raised = set(re.findall(r"ProtocolError\((\d{3}),", sources)) - {"500"}
    assert raised == set(re.findall(r"^\| (\d{3}) \|", PAGE, re.MULTILINE))
