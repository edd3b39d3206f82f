"""Orders the test files of a parallel run.

The longest files come first, so that no core is left with a long file at the end. `make test-full`
compiles the data path meanwhile, so it begins with the files that start no process, which run
interpreted.
"""

import fcntl
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest

from tests import cost_record

ROOT = Path(__file__).parents[1]
COMPILE_LOCK = ROOT / ".venv" / "compile.lock"
"""Held by the Makefile while it compiles."""
GUESSED_S = {"guest": 60, "process": 5, "slow": 1}
"""The duration of a test that is not in tests/costs.txt, by its first marker of these."""


def wait_for_compiler(lock: Path = COMPILE_LOCK) -> None:
    """Block while the data path is being compiled; a cloud started now would run interpreted."""
    with suppress(FileNotFoundError), lock.open() as file:
        fcntl.flock(file, fcntl.LOCK_SH)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--longest-first",
        action="store_true",
        help="start with the files that took longest in tests/costs.txt",
    )


@pytest.hookimpl(trylast=True)  # after tests are deselected
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("longest_first"):
        is_compiling = config.getoption("tier", None) == "test-full"
        late = {item.path for item in items if is_compiling and item.get_closest_marker("process")}
        seconds = expected_seconds(items, cost_record.read())
        items.sort(key=lambda item: (item.path in late, -seconds[item.path], item.path))


def expected_seconds(items: list[pytest.Item], costs: list[cost_record.Cost]) -> Counter[Path]:
    """Return how long the selected tests of each file will take."""
    recorded: Counter[tuple[str, str]] = Counter()
    for cost in costs:
        recorded[cost.file, cost.function] += cost.seconds
    seconds: Counter[Path] = Counter()
    for item in items:
        if (function := cost_record.function_of(item.nodeid)) in recorded:
            seconds[item.path] += recorded[function]
            recorded[function] = 0  # it is the total of all cases
        else:
            guesses = (GUESSED_S[name] for name in GUESSED_S if item.get_closest_marker(name))
            seconds[item.path] += next(guesses, 0.1)
    return seconds
