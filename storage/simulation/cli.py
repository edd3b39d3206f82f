"""``atoll simulate``: runs clusters from seeds, and reports those that break a promise."""

from __future__ import annotations

import json
import math
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NoReturn

import click

from atoll import __version__
from atoll.compiled import INTERPRETED, is_current
from atoll.log import silence
from atoll.world import real_world
from storage.simulation.cluster import NODES_MAX
from storage.simulation.planted import BUGS
from storage.simulation.run import DAYS, Report
from storage.simulation.sweep import Sweep

EXIT_VIOLATION = 1
SEEDS_MAX = 10**9
STEPS = 200
STEPS_MAX = 10**6
JOBS_MAX = 1024
PROGRESS_RUNS = 100
MINUTES_MAX = 24 * 60
HASH_SEED = {"PYTHONHASHSEED": "0"}
"""Otherwise the order of a set of strings differs between processes, and so does a run."""


@dataclass(slots=True)
class Summary:
    """The combined results of many runs.

    Attributes:
        seeds: how many runs.
        operations: how many operations clients made.
        virtual_s: how much time passed in the clusters.
        outcomes: how often each operation had each outcome.
        faults: how often each fault happened.
        broken: reports of the runs that broke a promise.
        branches: how often each branch was reached.
    """

    seeds: int = 0
    operations: int = 0
    virtual_s: float = 0.0
    outcomes: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    broken: list[Report] = field(default_factory=list)
    branches: Counter[str] = field(default_factory=Counter)

    def add(self, report: Report) -> None:
        """Add the results of one run."""
        self.seeds += 1
        self.operations += report.operations
        self.virtual_s += report.seconds
        self.outcomes.update(report.outcomes)
        self.faults.update(report.faults)
        self.branches.update(report.branches)
        if report.violation:
            self.broken.append(replace(report, events=[]))

    def as_json(self) -> str:
        """Return everything as one JSON object."""
        return json.dumps(
            {
                "seeds": self.seeds,
                "operations": self.operations,
                "virtual_s": round(self.virtual_s, 3),
                "violations": [
                    {"seed": one.seed, "violation": one.violation, "trace": one.trace}
                    for one in sorted(self.broken, key=lambda report: report.seed)
                ],
                "outcomes": dict(sorted(self.outcomes.items())),
                "faults": dict(sorted(self.faults.items())),
                "branches": dict(sorted(self.branches.items())),
            },
            indent=2,
        )


@click.command("simulate")
@click.option(
    "--seed", type=click.IntRange(0, SEEDS_MAX), help="Seed of the first run; by default a new one."
)
@click.option("--seeds", default=20, type=click.IntRange(1, SEEDS_MAX), help="Number of runs.")
@click.option(
    "--nodes", type=click.IntRange(1, NODES_MAX), help="Number of machines; by default one to five."
)
@click.option(
    "--minutes",
    type=click.FloatRange(0, MINUTES_MAX, min_open=True),
    help="Simulated time that clients work in each run, instead of a number of steps.",
)
@click.option(
    "--steps",
    type=click.IntRange(1, STEPS_MAX),
    help=f"Operations of all clients in a run; {STEPS} if no minutes are given.",
)
@click.option(
    "--jobs",
    type=click.IntRange(1, JOBS_MAX),
    help="Number of processes; by default one for each core.",
)
@click.option("--plant", metavar="BUG", help="Inject a known bug; `list` shows them.")
@click.option("--volumes", is_flag=True, help="Run guests on volumes.")
@click.option("--trace", is_flag=True, help="Print every event of failed runs.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object at the end.")
@click.pass_context
def simulate_command(
    context: click.Context,
    seed: int | None,
    seeds: int,
    nodes: int | None,
    minutes: float | None,
    steps: int | None,
    jobs: int | None,
    plant: str | None,
    volumes: bool,
    trace: bool,
    as_json: bool,
) -> None:
    """Run clusters on simulated disks, networks and clocks, and check their guarantees.

    Runs are deterministic: the same seed and code give the same run. If a guarantee is violated,
    the command prints the seeds and exits with 1.
    """
    _restart_with(HASH_SEED)
    if is_current():  # stalls and planted bugs cannot replace compiled functions
        _restart_with({INTERPRETED: "1"})
    if volumes:
        _simulate_volumes(context, seed, seeds, steps or STEPS, plant, as_json=as_json)
    if plant == "list":
        click.echo("\n".join(f"{name:24}{bug.what}" for name, bug in BUGS.items()))
        return
    world = real_world()
    silence()  # the trace shows what happens
    if plant is not None and plant in BUGS and (seed, nodes) == (None, None):
        seed, nodes = BUGS[plant].seed, BUGS[plant].nodes
    first = world.random.randrange(SEEDS_MAX) if seed is None else seed
    steps = steps or (STEPS if minutes is None else STEPS_MAX)
    day_s = math.inf if minutes is None else minutes * 60 / DAYS
    summary = Summary()
    sweep = Sweep(steps, nodes, day_s, plant)
    for report in sweep.run(range(first, first + seeds), jobs or len(os.sched_getaffinity(0))):
        summary.add(report)
        if report.violation and not as_json:
            if trace:
                click.echo("\n".join(report.events))
            click.echo(f"seed {report.seed} of {report.shape} broke a promise: {report.violation}")
            click.echo(how_to_repeat(context.params, report.seed))
        if summary.seeds % PROGRESS_RUNS == 0:
            click.echo(f"{summary.seeds} of {seeds} runs from seed {first}", err=True)
    if as_json:
        click.echo(summary.as_json())
    else:
        _print_summary(summary)
    context.exit(EXIT_VIOLATION if summary.broken else 0)


def _simulate_volumes(
    context: click.Context,
    seed: int | None,
    seeds: int,
    steps: int,
    plant: str | None,
    *,
    as_json: bool,
) -> NoReturn:
    """Run guests on volumes, and exit."""
    from storage.simulation.volumes.command import list_bugs, run_seeds

    for name in ("minutes", "jobs", "trace"):
        if context.params[name]:
            raise click.UsageError(f"--{name} does not go with --volumes")
    if plant == "list":
        click.echo("\n".join(list_bugs()))
        context.exit()
    silence()
    first = real_world().random.randrange(SEEDS_MAX) if seed is None else seed
    broken = run_seeds(first, seeds, steps, context.params["nodes"], plant, as_json=as_json)
    context.exit(EXIT_VIOLATION if broken else 0)


def how_to_repeat(given: Mapping[str, object], seed: int) -> str:
    """Return the commit and the command that repeat a run with the given options."""
    options: dict[str, object] = {"seed": seed, "seeds": 1}
    names = ("nodes", "minutes", "steps", "plant")
    options |= {name: given[name] for name in names if given.get(name)}
    flags = " ".join(f"--{name} {value}" for name, value in options.items())
    return f"repeat at {commit()}: atoll simulate {flags}"


def commit() -> str:
    """Return the commit of the running code, or its version if there is no repository."""
    command = ["git", "-C", str(Path(__file__).parent), "describe", "--always", "--dirty"]
    try:
        found = subprocess.run(command, capture_output=True, text=True, check=False, timeout=10)
    except (OSError, subprocess.TimeoutExpired):
        return f"atoll {__version__}"
    return found.stdout.strip() or f"atoll {__version__}"


def _restart_with(variables: Mapping[str, str]) -> None:
    """Run this command again with these environment variables, unless it has them already."""
    if any(os.environ.get(name) != value for name, value in variables.items()):
        os.environ.update(variables)
        os.execv(sys.executable, sys.orig_argv)  # noqa: S606 - this very command


def _print_summary(summary: Summary) -> None:
    click.echo(
        f"{summary.seeds} runs, {summary.operations} operations in {summary.virtual_s:.0f} s of "
        f"virtual time, {summary.faults.total()} faults, {len(summary.broken)} broken promises"
    )
    _print_list("faults that did not happen", _never(summary.faults))
    _print_list("branches that no seed reached", _never(summary.branches))


def _never(counts: dict[str, int]) -> list[str]:
    return sorted(name for name, count in counts.items() if not count)


def _print_list(title: str, names: Iterable[str]) -> None:
    lines = [f"  {name}" for name in names]
    if lines:
        click.echo("\n".join([f"{title}:", *lines]))
