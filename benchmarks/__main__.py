"""`make bench`: measures, and prints ratios against references of the same run.

Exits with 1 when something could not be measured; a target that is missed is a result.
"""

from __future__ import annotations

import argparse
import importlib
import json
import signal
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from atoll.releases import RELEASES
from benchmarks.load import NotInstalledError
from benchmarks.machine import Others, describe
from benchmarks.page.rendering import write_page
from benchmarks.page.results import (
    PUBLISHED,
    Result,
    current_conditions,
    pending,
    read_results,
    release_commit,
    write_results,
)
from benchmarks.report import Row, lines

SUITES = (
    "clusters",
    "three_sites",
    "idle_nodes",
    "resting",
    "footprint",
    "peers",
    "disks.space",
    "disks.syncs",
    "disks.tombstones",
    "writes_interpreted",
    "disks.throttled",
    "disks.aging",
    "disks.memory",
    "curves",
    "ring",
    "native",
    "http_floor",
    "store",
    "s3",
    "swift",
    "imports",
    "sites",
    "cluster",
    "commit_log",
    "node_tls",
    "shards",
    "overload",
    "impaired",
    "repair",
    "guests",
    "failover",
    "identity",
    "image",
    "metering",
    "billing",
    "orchestration",
    "dashboard",
    "net_hosts",
    "network_control",
    "placement",
    "ec2",
    "volume",
    "volume_backups",
    "volume_copies",
    "volume_csi",
    "volume_encryption",
    "volume_idle",
    "volume_memory",
    "volume_neighbours",
    "volume_peers",
    "volume_scale",
    "volume_large",
    "volume_full",
)


def main() -> int:
    """Run the suites that were asked for; return the exit code."""
    options = _options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that what was started is stopped
    machine = describe(Path(__file__).parent)
    print("\n".join(machine))
    page, names = options.page, _selected(options.only or SUITES)
    if page and _is_foreign(page):
        sys.exit(f"{page} is not a page of results; name a new file")
    if page and not options.only:
        conditions = current_conditions(options.quick)
        names = pending(read_results(page), conditions)
        print(f"Commit {conditions.build}: {len(names)} of {len(PUBLISHED)} suites to measure")
    if options.against:
        names = [f"against {options.against}"]
    results: dict[str, list[Row]] = {}
    failed = False
    for name in names:
        try:
            result = _measure(name, _suite(name, options.against), options.quick)
            results[name] = result.rows
            if page and name in PUBLISHED:
                write_results(page, read_results(page) | {name: result})
                write_page(page)
        except NotInstalledError as missing:
            print(f": skipped, {missing}")
            failed |= bool(page or options.against)
        except Exception as error:
            print(f": failed, {type(error).__name__}: {error}")
            traceback.print_exc()
            failed = True
    if page and (published := read_results(page)):
        commit = release_commit(published)
        print(f"\n{page}: {f'all figures are from {commit}' if commit else 'provisional'}")
    if options.json:
        date = datetime.now(UTC).isoformat(timespec="seconds")
        document = {"date": date, "machine": machine}
        options.json.write_text(json.dumps(document | {"rows": results}, indent=2) + "\n")
    return 1 if failed else 0


def _selected(names: Sequence[str]) -> list[str]:
    """Return the suites with these names, or in these packages."""
    return [suite for name in names for suite in SUITES if name in (suite, suite.partition(".")[0])]


def _suite(name: str, release: str | None) -> Callable[[bool], list[Row]]:
    """Return the function that runs a suite. A release to compare with is built first."""
    if release is None:
        return importlib.import_module(f"benchmarks.{name}").run
    from benchmarks import against

    return partial(against.run, release, against.build(release))


def _measure(name: str, run: Callable[[bool], list[Row]], quick: bool) -> Result:
    """Run a suite, and print its rows."""
    begin_s, conditions, others = time.monotonic(), current_conditions(quick), Others()
    print(f"\n{name}", end="", flush=True)
    rows = run(quick)
    share = others.share()
    print(f" ({time.monotonic() - begin_s:.0f} s)", *lines(rows), sep="\n")
    print(f"Commit {conditions.build}; others used {share:.0%} of the cores.", flush=True)
    return Result(conditions, share, rows)


def _is_foreign(page: Path) -> bool:
    """Return whether a file has content that no data file could restore."""
    return page.exists() and page.stat().st_size > 0 and not read_results(page)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="fewer rounds and smaller sizes")
    parser.add_argument(
        "--only",
        action="append",
        choices=(*SUITES, "disks"),
        metavar="NAME",
        help=f"one of {', '.join(SUITES)}, or disks for all of its parts; may be repeated",
    )
    parser.add_argument(
        "--against",
        choices=RELEASES,
        metavar="RELEASE",
        help=f"compare the main object and volume rows with one of {', '.join(RELEASES)}",
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the rows there as well")
    parser.add_argument(
        "--page",
        type=Path,
        metavar="FILE",
        help="update this page, its chart and its data; by default, with the published suites "
        "that have not run since the product last changed",
    )
    options = parser.parse_args()
    if options.against and (options.only or options.page):
        parser.error("--against cannot be combined with --only or --page")
    for file in (options.json, options.page):
        if file and not file.absolute().parent.is_dir():
            parser.error(f"{file}: there is no such folder")
    return options


if __name__ == "__main__":
    sys.exit(main())
