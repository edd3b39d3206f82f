"""Guests on volumes, through dying processes, power cuts and bad disks: nothing flushed is lost."""

from __future__ import annotations

import json
import random

import pytest
from click.testing import CliRunner, Result

from atoll.compiled import INTERPRETED
from storage.simulation.cli import HASH_SEED, SEEDS_MAX, commit, simulate_command
from storage.simulation.volumes.planted import BUGS
from storage.simulation.volumes.run import simulate_volumes

STEPS = 200
FIXED = range(4)
FRESH = 200
PLANTED_SEEDS_MAX = 40


def check(seed: int) -> None:
    report = simulate_volumes(seed, STEPS)
    assert not report.violation, f"seed {seed} at {commit()}: {report.violation}"
    assert report.outcomes["write: done"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", FIXED)
@pytest.mark.sample(seed=[0, 1])
def test_every_promise_is_kept(seed: int) -> None:
    check(seed)


@pytest.mark.slow
def test_promises_are_kept_with_native_flushes() -> None:
    bug = BUGS["one-line"]
    report = simulate_volumes(bug.seed, STEPS, bug.nodes)
    assert not report.violation
    assert report.faults["native flush on 1 lines"]
    assert report.faults["native flush on 2 lines"]


@pytest.mark.long
def test_a_takeover_succeeds_once_its_recovery_has_space() -> None:
    check(590308866)


@pytest.mark.long
def test_promises_are_kept_by_fresh_seeds() -> None:
    first = random.SystemRandom().randrange(SEEDS_MAX)
    for seed in range(first, first + FRESH):
        check(seed)


@pytest.mark.slow
def test_one_seed_one_run() -> None:
    assert simulate_volumes(1, 60).trace == simulate_volumes(1, 60).trace


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
@pytest.mark.sample(name=["unsynced-name", "forgotten-clone", "no-lease", "one-line"])
def test_planted_bugs_are_found(name: str) -> None:
    with BUGS[name].planted():
        first = BUGS[name].seed
        found = (
            simulate_volumes(seed, STEPS, BUGS[name].nodes)
            for seed in range(first, first + PLANTED_SEEDS_MAX)
        )
        assert any(report.violation for report in found), BUGS[name].what


@pytest.mark.slow
def test_the_command() -> None:
    def run(*arguments: str) -> Result:
        runner = CliRunner(env={**HASH_SEED, INTERPRETED: "1"})  # or the command would restart
        return runner.invoke(simulate_command, ["--volumes", *arguments])

    done = run("--seed", "0", "--seeds", "1", "--json")
    assert (done.exit_code, json.loads(done.output)["violations"]) == (0, [])
    found = run("--seed", "0", "--seeds", "1", "--plant", "unsynced-name")
    assert found.exit_code == 1
    assert "seed 0 broke a promise" in found.output
    assert run("--minutes", "3").exit_code == 2
    assert "no-lease" in run("--plant", "list").output
