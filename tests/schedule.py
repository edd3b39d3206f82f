"""Orders the test files of `make test`, which compiles the data path while the first ones run.

Files that start no process come first, since they run interpreted. Within each of the two groups
the longest come first, so that no core is left with a long file at the end.
"""

import fcntl
from contextlib import suppress
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
COMPILE_LOCK = ROOT / ".venv" / "compile.lock"
"""Held by the Makefile while it compiles."""
LONGEST = Path(__file__).with_name("longest.txt")


def wait_for_compiler(lock: Path = COMPILE_LOCK) -> None:
    """Block while the data path is being compiled; a cloud started now would run interpreted."""
    with suppress(FileNotFoundError), lock.open() as file:
        fcntl.flock(file, fcntl.LOCK_SH)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--longest-first",
        action="store_true",
        help="start with the files that need no compiled code, and with those of tests/longest.txt",
    )


@pytest.hookimpl(trylast=True)  # after tests are deselected
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.getoption("longest_first"):
        return
    ranks = {ROOT / name: rank for rank, name in enumerate(LONGEST.read_text().split())}
    late = {item.path for item in items if item.get_closest_marker("process")}
    items.sort(key=lambda item: (item.path in late, ranks.get(item.path, len(ranks)), item.path))
