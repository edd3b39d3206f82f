"""Orders the test files of `make test`, which compiles the data path while the first ones run.

Files that start no process come first, since they run interpreted. Within each of the two groups
the longest come first, so that no core is left with a long file at the end.
"""

import fcntl
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest
from xdist.scheduler import LoadFileScheduling

ROOT = Path(__file__).parents[1]
COMPILE_LOCK = ROOT / ".venv" / "compile.lock"
"""Held by the Makefile while it compiles."""
LONGEST = Path(__file__).with_name("longest.txt")
TOGETHER = ("tests/project/",)
"""Folders whose files share something expensive, such as the parsed sources."""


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


class _FilesOrFolders(LoadFileScheduling):
    """Gives a worker a whole file at a time, or a whole folder of `TOGETHER`."""

    def _split_scope(self, nodeid: str) -> str:
        return next(filter(nodeid.startswith, TOGETHER), super()._split_scope(nodeid))


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> LoadFileScheduling | None:
    return _FilesOrFolders(config, log) if config.getoption("longest_first") else None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let one worker at a time import a file; the others then find its bytecode cached."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)
