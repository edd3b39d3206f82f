"""`make bench`: measures, and prints ratios against references of the same run.

Exits with 1 when something could not be measured; a target that is missed is a result.
"""

from __future__ import annotations

import argparse
import importlib
import json
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from atoll.compiled import is_current
from benchmarks.load import NotInstalledError
from benchmarks.machine import Others, describe
from benchmarks.page import builds_of, machine_of, page, section, sections_of
from benchmarks.report import Row, lines

SUITES = (
    "clusters",
    "three_sites",
    "idle_nodes",
    "peers",
    "disks.space",
    "disks.syncs",
    "disks.tombstones",
    "disks.lone_puts",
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
    if options.page and _is_foreign(options.page, machine):
        sys.exit(f"{options.page} is not a page of results from this system; name a new file")
    results: dict[str, list[Row]] = {}
    failed = False
    for name in _selected(options.only or SUITES):
        begin_s, build, others = time.monotonic(), _build(options.quick), Others()
        print(f"\n{name}", end="", flush=True)
        try:
            results[name] = importlib.import_module(f"benchmarks.{name}").run(options.quick)
        except NotInstalledError as missing:
            print(f": skipped, {missing}")
            continue
        except Exception as error:
            print(f": failed, {type(error).__name__}: {error}")
            traceback.print_exc()
            failed = True
            continue
        spent_s, circumstances = time.monotonic() - begin_s, f"{build}; {others.describe()}."
        print(f" ({spent_s:.0f} s)", *lines(results[name]), circumstances, sep="\n")
        if options.page:
            _update(options.page, machine, name, section(name, results[name]), circumstances)
    if options.json:
        date = datetime.now(UTC).isoformat(timespec="seconds")
        document = {"date": date, "machine": machine}
        options.json.write_text(json.dumps(document | {"rows": results}, indent=2) + "\n")
    return 1 if failed else 0


def _selected(names: Sequence[str]) -> list[str]:
    """Return the suites with these names, or in these packages."""
    return [suite for name in names for suite in SUITES if name in (suite, suite.partition(".")[0])]


def _build(quick: bool) -> str:
    """Return the commit, the date, and what else distinguishes this run."""
    command = ("git", "describe", "--always", "--abbrev=8", "--exclude=*")
    commit = subprocess.run(command, capture_output=True, text=True).stdout.strip() or "unknown"
    if subprocess.run(("git", "diff", "--quiet", "HEAD", "--", ":!docs")).returncode:
        commit += " with changes"
    remarks = (", --quick" if quick else "") + ("" if is_current() else ", not compiled")
    return f"Commit {commit}, {datetime.now(UTC):%Y-%m-%d}{remarks}"


def _is_foreign(file: Path, machine: list[str]) -> bool:
    """Return whether a file contains anything but results of this machine and system."""
    return file.exists() and file.stat().st_size > 0 and machine_of(file.read_text()) != machine


def _update(file: Path, machine: list[str], suite: str, text: str, build: str) -> None:
    """Replace a suite's section of the page, and its build."""
    previous = file.read_text() if file.exists() else ""
    sections = sections_of(previous) | {suite: text}
    ordered = {name: sections[name] for name in SUITES if name in sections}
    file.write_text(page(machine, ordered, builds_of(previous) | {suite: build}))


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
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the rows there as well")
    parser.add_argument(
        "--page", type=Path, metavar="FILE", help="update docs/reference/benchmarks.md"
    )
    options = parser.parse_args()
    for file in (options.json, options.page):
        if file and not file.absolute().parent.is_dir():
            parser.error(f"{file}: there is no such folder")
    return options


if __name__ == "__main__":
    sys.exit(main())
