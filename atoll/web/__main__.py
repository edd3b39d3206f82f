"""Writes the generated pages of docs/reference/api; `make docs` calls it."""

import sys
from pathlib import Path

from atoll.registry import SERVICES
from atoll.web.reference import pages

folder = Path(sys.argv[1])
folder.mkdir(exist_ok=True)
for name, text in pages(SERVICES).items():
    (folder / name).write_text(text, encoding="utf-8")
