"""Reads and writes tests/costs.txt, the record of what each test cost in one complete run.

`make record-costs` runs this module, to replace the record with the measurements of the last
`make test` and `make test-full`. The record decides which tests fit into `make test`, and which
files start first. Tests may be missing from it, and it may list tests that no longer exist.
"""

import sys
from collections.abc import Iterable
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

RECORD = Path(__file__).with_name("costs.txt")
MEASURED = Path(__file__).parents[1] / "build" / "costs"
RUNS = ("test", "test-full")
"""tools/test.sh saves the measurements of each of these in `MEASURED`."""
HEADER = "# CPU seconds, seconds, test, deciding marker. `make record-costs` writes this file.\n"


class Cost(NamedTuple):
    """The total of those cases of a test function that have the same deciding marker.

    Attributes:
        marker: the marker that decides the tier, "program" for an unmarked test that started one,
            or "" if the cost decides; see tests/tiers.py.
    """

    file: str
    function: str
    marker: str
    cpu_s: float
    seconds: float


def function_of(nodeid: str) -> tuple[str, str]:
    """Return the file and the function of a test, without its parameters."""
    file, _, name = nodeid.partition("::")
    return file, name.partition("[")[0]


def read(path: Path = RECORD) -> list[Cost]:
    costs, file = [], ""
    for line in path.read_text().splitlines()[1:]:
        if line.startswith(" "):
            cpu_s, seconds, function, *marker = line.split()
            costs.append(Cost(file, function, "".join(marker), float(cpu_s), float(seconds)))
        else:
            file = line
    return costs


def write(path: Path, costs: Iterable[Cost]) -> None:
    lines = []
    for file, of_file in groupby(sorted(costs), lambda cost: cost.file):
        lines.append(file)
        lines += (
            f" {cost.cpu_s:6.2f} {cost.seconds:6.2f} {cost.function} {cost.marker}".rstrip()
            for cost in of_file
        )
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(HEADER + "".join(f"{line}\n" for line in lines))


def summary(costs: Iterable[Cost], count: int) -> list[str]:
    """Return a table of the files that took the most CPU time, and the total."""
    files: dict[str, tuple[float, float]] = {}
    for cost in costs:
        cpu_s, seconds = files.get(cost.file, (0, 0))
        files[cost.file] = cpu_s + cost.cpu_s, seconds + cost.seconds
    rows = sorted(((*total, file) for file, total in files.items()), reverse=True)
    total = sum(row[0] for row in rows), sum(row[1] for row in rows), f"all {len(rows)} files"
    lines = (
        f"{cpu_s:7.1f} {seconds:7.1f}  {name}" for cpu_s, seconds, name in (*rows[:count], total)
    )
    return ["  CPU s seconds", *lines]


def main(measured: Path = MEASURED, record: Path = RECORD) -> None:
    paths = [measured / f"{run}.txt" for run in RUNS]
    if missing := [str(path) for path in paths if not path.exists()]:
        sys.exit(f"{missing[0]} is missing; run `make test` and `make test-full` without ARGS")
    costs = [cost for path in paths for cost in read(path)]
    write(record, costs)
    print(*summary(costs, 10), sep="\n")  # noqa: T201


if __name__ == "__main__":
    main()
