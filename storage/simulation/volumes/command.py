"""``atoll simulate --volumes``: guests on volumes instead of clients of the store."""

from __future__ import annotations

import json
from collections import Counter
from contextlib import nullcontext

import click

from atoll.errors import OperatorError
from storage.simulation.volumes.planted import BUGS
from storage.simulation.volumes.run import simulate_volumes


def list_bugs() -> list[str]:
    """Return a line for each bug that can be planted."""
    return [f"{name:24}{bug.what}" for name, bug in BUGS.items()]


def run_seeds(
    first: int, seeds: int, steps: int, nodes: int | None, plant: str | None, *, as_json: bool
) -> int:
    """Run guests from some seeds, and print what came of it.

    Returns:
        How many runs broke a promise.

    Raises:
        OperatorError: there is no such bug to plant.
    """
    if plant is not None and plant not in BUGS:
        raise OperatorError(f"no bug of volumes is called {plant}; there are: {', '.join(BUGS)}")
    outcomes: Counter[str] = Counter()
    faults: Counter[str] = Counter()
    broken = []
    with BUGS[plant].planted() if plant else nullcontext():
        for seed in range(first, first + seeds):
            report = simulate_volumes(seed, steps, nodes or (BUGS[plant].nodes if plant else None))
            outcomes += report.outcomes
            faults += report.faults
            if report.violation:
                broken.append({"seed": seed, "violation": report.violation})
                if not as_json:
                    click.echo(f"seed {seed} broke a promise: {report.violation}")
    if as_json:
        told = {"seeds": seeds, "violations": broken, "outcomes": outcomes, "faults": faults}
        click.echo(json.dumps(told, indent=2, sort_keys=True))
    else:
        click.echo(
            f"{seeds} runs, {outcomes.total()} operations, {faults.total()} faults, "
            f"{len(broken)} broken promises"
        )
    return len(broken)
