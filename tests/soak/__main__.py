"""Runs five nodes with all features through an upgrade and rounds of faults."""

import argparse
import io
import json
import os
import shutil
import signal
import subprocess
import sys
import time
import traceback
from contextlib import redirect_stdout, suppress
from pathlib import Path
from tempfile import mkdtemp

from atoll.releases import PREVIOUS
from tests.model_checker.run import report
from tests.sandbox.sandbox import ENTER
from tests.soak import health, plots
from tests.soak.events import EVENTS
from tests.soak.monitor import Monitor
from tests.soak.sites import PREVIOUS_RELEASE, Primary
from tests.soak.soak import Soak
from tests.soak.tasks import Tasks

WARM_UP_S = 600
REST_S = 5
"""Between two events; the used space is measured then."""
_IN_SANDBOX = "SOAK_IN_SANDBOX"


class Timeline(io.TextIOBase):
    """Writes to the terminal and to a file."""

    def __init__(self, path: Path) -> None:
        self._files = sys.stdout, path.open("w")

    def write(self, text: str) -> int:
        for file in self._files:
            file.write(text)
            file.flush()
        return len(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="default: 1")
    parser.add_argument("--minutes", type=int, default=60, help="default: 60; 0 is one round")
    parser.add_argument("--rounds", type=int, default=1, help="at least this many; default: 1")
    parser.add_argument("--events", nargs="+", choices=EVENTS, default=list(EVENTS))
    parser.add_argument("--output", type=Path, help="a new folder; default: build/soak/SEED-TIME")
    options = parser.parse_args()
    options.output = options.output or Path(time.strftime(f"build/soak/{options.seed}-%m%d-%H%M%S"))
    if options.minutes < 0:
        parser.error("--minutes must not be negative")
    if options.rounds < 1:
        parser.error("--rounds must be positive")
    if options.output.exists():
        parser.error(f"{options.output} exists already")
    if os.geteuid():
        parser.error("mounting disks needs root")
    if not Path(PREVIOUS_RELEASE[0]).exists():
        parser.error(f"{PREVIOUS} is not built; run tools/long/released.sh in a full clone")
    return options


def run(soak: Soak, names: list[str], duration_s: float, rounds_min: int) -> None:
    """A round has each event once. The first ones are completed however long they take."""
    monitor, rounds = soak.monitor, 0
    for step in (soak.start, soak.upgrade, soak.add_features):
        with monitor.phase(step.__name__):
            step()
    while rounds < rounds_min or monitor.now_s() < duration_s:
        for name in soak.random.sample(names, len(names)):
            if rounds < rounds_min or monitor.now_s() < duration_s:
                with monitor.phase(name):
                    EVENTS[name](soak)
                    soak.expect_health(health.HEALTHY)
                if monitor.now_s() > WARM_UP_S and not monitor.series["latency"]:
                    with monitor.phase("verify"):  # later latencies are compared with this one
                        soak.verify(is_round_complete=False)
                time.sleep(REST_S)
        with monitor.phase("verify"):
            soak.verify()
        rounds += 1
    with soak.tasks.paused("monitor"):
        soak.observe()
    with monitor.phase("time limits"):
        monitor.check_latencies()
        monitor.check_overruns()


def save_status(cluster: Primary, path: Path) -> None:
    for node in cluster.running()[:1]:
        with suppress(subprocess.TimeoutExpired):
            path.write_text(node.atoll("status", "--json", patience_s=20).stdout)


def main() -> int:
    options = parse_options()
    if _IN_SANDBOX not in os.environ:
        os.execvpe(ENTER[0], [*ENTER, *sys.orig_argv], os.environ | {_IN_SANDBOX: "1"})  # noqa: S606
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    folder, output = Path(mkdtemp(prefix="soak-")), options.output  # short, for its Unix sockets
    output.mkdir(parents=True)
    monitor, failure = Monitor(), ""
    with redirect_stdout(Timeline(output / "timeline.txt")):
        try:
            with Primary(folder) as cluster:
                try:
                    with Tasks() as tasks:
                        soak = Soak(cluster, tasks, monitor, folder, options.seed)
                        run(soak, options.events, 60 * options.minutes, options.rounds)
                finally:
                    save_status(cluster, output / "status.json")
        except (Exception, KeyboardInterrupt) as error:
            failure = f"FAILED in {monitor.phases[-1][1]}: {error!r:.140}"
            report(f"{traceback.format_exc()}The data folders and disk images are in {folder}.")
        title = f"Seed {options.seed}, {monitor.now_s() / 60:.1f} minutes: {failure or 'passed'}"
        for log in (*folder.glob("*.stderr"), *folder.glob("*/*.stderr")):
            shutil.copy(log, output)
        samples = {"phases": monitor.phases, "series": monitor.series}
        (output / "samples.json").write_text(json.dumps(samples))
        plots.draw(monitor, title, output / "plots.png")
        report(f"{title}\nThe timeline, logs and plots are in {output}.")
    if not failure:
        for disk in cluster.disks.values():
            disk.unmount()
        shutil.rmtree(folder)
    return int(bool(failure))


if __name__ == "__main__":
    sys.exit(main())
