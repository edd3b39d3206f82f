"""The simulation: promises are kept, runs repeat, and planted bugs are found."""

from __future__ import annotations

import json
import math
import os
import random
import subprocess
import sys
from dataclasses import replace
from functools import cache, partial

import pytest
import trio
from click.testing import CliRunner
from trio.testing import MockClock

from atoll.branch import Branch, branches
from storage.device.memory_index import MemoryIndex
from storage.model.row import Counters, Row
from storage.model.timestamp import Timestamp
from storage.placement.rings import write_rings
from storage.placement.rings_file import Stage
from storage.proxy.engine import Attributes, BytesBody
from storage.simulation import cli, run, sweep
from storage.simulation.activity import RunContext
from storage.simulation.buckets.activity import Buckets, draw_workloads
from storage.simulation.buckets.successors import (
    LateUploads,
    RacingCreators,
    RecreatedAccounts,
    RecreatedBuckets,
)
from storage.simulation.checker import Checker, ViolationError, payload_bytes
from storage.simulation.cluster import HOUR_S, SHAPES, Cluster
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.faults import (
    CLOCK_OFF,
    DATA,
    PACK_KINDS,
    STANDBY_RESTORED,
    Commit,
    FaultInjector,
)
from storage.simulation.operators import Operators
from storage.simulation.patches import Patch, PlantedError
from storage.simulation.planted import BUGS, planted
from storage.simulation.quiet import SETTLE_S, Quiet
from storage.simulation.run import STANDBY_EVERY, Report, simulate
from storage.simulation.scenarios import ALONE, CHURN, suffering
from storage.simulation.seeded import run_seeded
from storage.simulation.sites.failover import Failover
from storage.simulation.sites.standby import Standby
from storage.simulation.slowness import Slowness

STEPS = 100
FIXED = ((0, 1), (2, 1), (9, 1), (18, 3))
"""Seeds that draw few activities, each with a number of nodes. Both decide what a run costs."""
FRESH = 60
REPEATED = ((9, 1), (18, 3))
UNPREPARED_SEEDS_MAX = 300
PLANTED_SEEDS_MAX = 40
OPERATED = SHAPES[-1]
ROW = Row(Timestamp(bytes(12)), False)


@cache
def report_of(seed: int, nodes: int | None = None) -> Report:
    """Return what a run shows; several tests look at the same."""
    return simulate(seed, STEPS, nodes)


@cache
def report_without(name: str) -> Report:
    """Run the scenario and seed of a planted bug on the real code."""
    bug = replace(BUGS[name], patches=())
    with bug.planted():
        return simulate(bug.seed, STEPS, bug.nodes)


def check(seed: int, nodes: int | None = None) -> None:
    report, options = report_of(seed, nodes), {"steps": STEPS, "nodes": nodes}
    assert not report.violation, f"{report.violation}; {cli.how_to_repeat(options, seed)}"
    assert report.operations == STEPS


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "nodes"), FIXED)
@pytest.mark.smoke
def test_every_promise_is_kept(seed: int, nodes: int) -> None:
    check(seed, nodes)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [1, 4])
@pytest.mark.sample(nodes=[1])
def test_shards_are_split_and_merged_under_faults(nodes: int) -> None:
    missing = {"shards: a shard was split", "shards: shards were merged"}
    for seed in range(2, 30, 3):
        check(seed, nodes)
        report = report_of(seed, nodes)
        missing = {branch for branch in missing if not report.branches[branch]}
        if not missing:
            break
    assert not missing


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_packs_survive_all_their_faults_under_churn(seed: int) -> None:
    def add_kinds(real, faults, *arguments):
        real(faults, *arguments)
        faults.kinds |= PACK_KINDS.keys()

    with CHURN.applied(), Patch(FaultInjector, "__init__", add_kinds).applied():
        assert not simulate(seed, 2 * STEPS).violation


@pytest.mark.long
def test_promises_are_kept_by_fresh_seeds() -> None:
    first = random.SystemRandom().randrange(cli.SEEDS_MAX)
    for seed in range(first, first + FRESH):
        check(seed)


@pytest.mark.slow
def test_one_seed_one_run() -> None:
    """Also in another process, where strings have other hashes."""
    program = (
        "import sys; from storage.simulation.run import simulate\n"
        f"print(*(simulate(seed, {STEPS}, nodes).trace for seed, nodes in {REPEATED}))"
    )
    done = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONHASHSEED": "12345", "PYTHONPATH": os.pathsep.join(sys.path)},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    traces = [report_of(*options).trace for options in REPEATED]
    assert done.stdout.split() == traces
    assert len(set(traces)) == len(REPEATED)


async def test_rings_that_begin_to_move_late_are_waited_for(autojump_clock: MockClock) -> None:
    """Their operator's worker died when they were decided on, and no node had heard of them."""
    faults = FaultInjector(random.Random(0), OPERATED.devices_of_all, lambda who, what: None)
    cluster = Cluster(OPERATED, random.Random(0), faults)
    at_rest = cluster.rings()[0].file

    async def move() -> None:
        for epoch, stage in enumerate((Stage.FILLING, Stage.REST), start=1):
            await trio.sleep(SETTLE_S / 2)
            other = {} if stage is Stage.REST else at_rest.rings
            file = replace(at_rest, epoch=epoch, stage=stage, other=other)
            for machine in cluster.machines:
                write_rings(machine.disk, DATA.rings, file)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(move)
        assert not await Operators(cluster, random.Random(0)).wait()
    assert {rings.file.epoch for rings in cluster.rings()} == {2}
    assert trio.current_time() >= 2 * SETTLE_S


async def test_rings_may_wait_for_the_hour_that_a_clock_was_ahead(
    autojump_clock: MockClock,
) -> None:
    faults = FaultInjector(random.Random(0), OPERATED.devices_of_all, lambda who, what: None)
    cluster = Cluster(OPERATED, random.Random(0), faults)
    at_rest = cluster.rings()[0].file

    def install(epoch: int, stage: Stage) -> None:
        for machine in cluster.machines:
            write_rings(machine.disk, DATA.rings, replace(at_rest, epoch=epoch, stage=stage))

    async def empty() -> None:
        begun_ns = cluster.machines[0].clock.wall_ns()
        while cluster.machines[0].clock.wall_ns() - begun_ns < HOUR_S * 10**9:
            await trio.sleep(1)
        install(2, Stage.REST)

    for count in (0, 1):
        cluster.lead_s = count * HOUR_S
        install(1, Stage.EMPTYING)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(empty)
            waiting = await Operators(cluster, random.Random(0)).wait()
            nursery.cancel_scope.cancel()
        assert bool(waiting) == (not count)


def test_a_device_that_returns_after_its_removal_is_not_counted() -> None:
    """It died while it was drained, so it still has its copies, but the ledger cannot ask it."""
    faults = FaultInjector(random.Random(0), OPERATED.devices_of_all, lambda who, what: None)
    faults.is_quiet = True
    cluster = Cluster(OPERATED, random.Random(0), faults)

    async def put(store) -> None:
        await store.create_container(ACCOUNT, "c", {})
        container = await store.container(ACCOUNT, "c")
        await store.put_object(container, "o", Attributes("text/plain", {}, {}), BytesBody(b"x"))

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(SETTLE_S)
            await cluster.workers[0].call(put)
            await trio.sleep(SETTLE_S)
            for device in cluster.devices:
                machine, removed = cluster.machine_of(device), 100 + device
                machine.lost[removed] = machine.copy(device)
                machine.revive(removed)
            await Quiet(cluster, Checker(), None)._check_ledger()  # raises if they disagree
            nursery.cancel_scope.cancel()

    run_seeded(0, main)


def test_a_device_that_its_dead_machine_never_started_is_down() -> None:
    faults = FaultInjector(random.Random(0), OPERATED.devices_of_all, lambda who, what: None)
    faults.is_quiet = True
    cluster = Cluster(OPERATED, random.Random(0), faults)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(SETTLE_S)
            machine = cluster.machine_of(3)
            machine.pull_out(3)  # the rings still name it
            machine.die()
            assert cluster.down == {3}
            await Quiet(cluster, Checker(), None)._check_ledger()  # raises if it waits for it
            cluster.revive(3)
            assert machine in cluster.alive
            nursery.cancel_scope.cancel()

    run_seeded(0, main)


def test_a_missing_payload_is_excused_only_on_a_dead_device() -> None:
    faults = FaultInjector(random.Random(0), OPERATED.devices_of_all, lambda who, what: None)
    machine = Cluster(OPERATED, random.Random(0), faults).machine_of(0)
    disk = machine._view_of_disk(lambda operation, path: None)
    path = machine.folder(0).payloads.path(bytes(12))
    for expected in (0, 1):
        with pytest.raises(FileNotFoundError):
            disk.open(path)
        assert machine.lost_payload_opens == expected
        machine.lost[0] = machine.copy(0)


@pytest.mark.slow
def test_a_ledger_that_can_never_be_compared_fails_the_run(monkeypatch) -> None:
    monkeypatch.setattr(run, "ACTIVITIES", ())
    monkeypatch.setattr(Quiet, "_count", lambda *_: object())  # as if the disks kept changing
    with ALONE.applied(), suffering().applied():
        assert "the ledger cannot be checked" in simulate(0, 10).violation


@pytest.mark.slow
@pytest.mark.parametrize("was_true", [False, True])
def test_the_ledger_may_report_only_a_state_that_the_disks_had(monkeypatch, was_true) -> None:
    async def report_an_empty_disk_once(quiet, away):
        monkeypatch.setattr(Quiet, "_read_ledger", read)
        counts, index = await read(quiet, away), quiet._cluster.machines[0].indexes[0]
        if was_true:
            with monkeypatch.context() as patch:
                patch.setattr(index, "tables", MemoryIndex().tables)
                quiet._cluster.faults.check_commit(Commit(0, [], *[index.snapshot()] * 2))
        counts.rings.clear()
        return counts

    read = Quiet._read_ledger
    monkeypatch.setattr(run, "ACTIVITIES", ())
    monkeypatch.setattr(Quiet, "_read_ledger", report_an_empty_disk_once)
    with ALONE.applied(), suffering().applied():
        assert simulate(0, 10).violation[:15] == ("" if was_true else "the ledger says")


def refuse_broken_patch(violation: str) -> None:
    """Only a check finds a planted bug. An exception means that its patch no longer fits."""
    assert not violation.startswith("unexpected "), f"the patch itself fails: {violation}"


@pytest.mark.slow
def test_a_broken_patch_does_not_count_as_found(monkeypatch) -> None:
    tests = test_a_planted_bug_is_found, test_a_former_loss_of_data_is_found_without_its_scenario
    outdated = Patch(Counters, "replace", lambda real, counters: counters)
    monkeypatch.setitem(BUGS, "broken", replace(BUGS["stale-counters"], patches=(outdated,)))
    monkeypatch.setitem(NEEDS, "broken", lambda context: True)
    for test in tests:
        with pytest.raises(AssertionError, match="the patch itself fails"):
            test("broken")


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS)
@pytest.mark.sample(bug=[name for name, bug in BUGS.items() if not bug.is_rare])
def test_a_planted_bug_is_found(bug: str) -> None:
    """Within a few short runs, which the real code passes (see below)."""
    seeds = (BUGS[bug].seed, *range(PLANTED_SEEDS_MAX))
    with planted(bug):
        reports = (simulate(seed, STEPS, BUGS[bug].nodes) for seed in seeds)
        found = next((report.violation for report in reports if report.violation), "")
    assert found
    refuse_broken_patch(found)
    if bug == "cleared-target":  # parity hides it from all other checks
        assert "lacks fragment" in found
    if bug == "awaited-garbage":
        assert "takes too long" in found


@pytest.mark.slow
@pytest.mark.parametrize("bug", ["unsynced-rest", "failed-early-sync"])
def test_the_run_that_finds_a_bug_of_early_writes_passes_without_it(bug: str) -> None:
    report = report_without(bug)
    assert not report.violation
    assert report.branches["packs: an early write was completed"]


@pytest.mark.long
def test_a_drain_meets_its_time_limit_by_moving_unused_fragments() -> None:
    report = report_without("awaited-garbage")
    assert not report.violation
    assert report.branches["fragments: one of an undecided write was moved for a ring change"]


@pytest.mark.slow
@pytest.mark.parametrize("bug", ["resurrection", "forgotten-weight", "awaited-dead"])
@pytest.mark.sample(bug=["resurrection"])
def test_the_run_that_finds_a_bug_of_the_repair_passes_without_it(bug: str) -> None:
    report = report_without(bug)
    assert not report.violation
    assert report.faults["a device dies"]


@pytest.mark.long
@pytest.mark.parametrize(
    "bug",
    [
        "stale-writer",
        "stale-reader",
        "single-write",
        "uncopied-versions",
        "half-merged",
        "minority-copy",
    ],
)
def test_the_run_that_finds_a_bug_of_sharding_passes_without_it(bug: str) -> None:
    report = report_without(bug)
    assert not report.violation
    assert report.outcomes["reshard started"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug", ["trusted-tail", "repeated-sync", "unsynced-move", "deleted-source", "hasty-conversion"]
)
@pytest.mark.sample(bug=["unsynced-move", "deleted-source"])
def test_the_run_that_finds_a_bug_of_packs_passes_without_it(bug: str) -> None:
    report = report_without(bug)
    assert not report.violation
    assert report.faults.total()


@pytest.mark.long
@pytest.mark.parametrize("bug", ["early-checkpoint", "trusted-log"])
def test_the_run_that_finds_a_bug_of_the_standby_passes_without_it(bug: str) -> None:
    report = report_without(bug)
    assert not report.violation
    assert report.faults.total()


@pytest.mark.long
@pytest.mark.parametrize("seed", range(8, 10 * STANDBY_EVERY, STANDBY_EVERY))
def test_a_standby_follows_under_faults(seed: int) -> None:
    check(seed)
    assert report_of(seed).shape.is_paired


@pytest.mark.slow
@pytest.mark.sample(bug=["overtaken-mover"])
@pytest.mark.parametrize("bug", BUGS)
def test_a_scenario_passes_without_its_bug(bug: str) -> None:
    assert not report_without(bug).violation


class SkippedError(Exception):
    """The seed lacks the activity that a bug needs."""


def has_workload(kind, context: RunContext) -> bool:
    return Buckets.is_wanted(context) and kind in draw_workloads(context)


def has_fragments_and_wrong_clocks(context: RunContext) -> bool:
    shape = context.cluster.shape
    return bool(shape.coded) and shape.nodes > 1 and CLOCK_OFF in context.cluster.faults.kinds


def restores_a_site(context: RunContext) -> bool:
    if Standby.is_wanted(context):
        return STANDBY_RESTORED in context.cluster.faults.kinds
    return Failover.is_wanted(context) and Failover.restores(context)


NEEDS = {
    "overtaken-mover": lambda context: context.cluster.shape.has_moves,
    "hasty-reaper": partial(has_workload, RecreatedAccounts),
    "trusted-clock": has_fragments_and_wrong_clocks,
    "purged-successor": partial(has_workload, RecreatedBuckets),
    "purging-creation": partial(has_workload, RacingCreators),
    "late-upload": partial(has_workload, LateUploads),
    "unnoticed-restore": restores_a_site,
}
"""Seeds without these are not started, to save time. They count as runs that found nothing."""


@pytest.mark.long
@pytest.mark.parametrize("bug", NEEDS)
def test_a_former_loss_of_data_is_found_without_its_scenario(bug: str) -> None:
    def draw_or_skip(real, context):
        if not NEEDS[bug](context):
            raise SkippedError
        return real(context)

    def finds_it(seed: int) -> bool:
        try:
            violation = simulate(seed, STEPS).violation
        except SkippedError:
            return False
        refuse_broken_patch(violation)
        return bool(violation)

    skipping = Patch(run, "draw_activities", draw_or_skip)
    with replace(BUGS[bug], scenario=()).planted(), skipping.applied():
        seed = next(filter(finds_it, range(UNPREPARED_SEEDS_MAX)), None)
    assert seed is not None
    check(seed)


def test_volumes_are_simulated_by_interpreted_code_too(monkeypatch: pytest.MonkeyPatch) -> None:
    variables: dict[str, str] = {}
    monkeypatch.setattr(cli, "is_current", lambda: True)
    monkeypatch.setattr(cli, "_restart_with", variables.update)
    CliRunner().invoke(cli.simulate_command, ["--volumes", "--plant=list"])
    assert cli.INTERPRETED in variables


def test_a_run_that_spins_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    async def spin(*_) -> None:
        while True:
            await trio.lowlevel.checkpoint()

    monkeypatch.setattr(Slowness, "background", spin)
    monkeypatch.setattr(sweep, "SPIN_S_MAX", 0.05)
    assert "never wait" in sweep.Sweep(STEPS, 1, math.inf, None).run_seed(1).violation


@pytest.mark.long
@pytest.mark.process
def test_several_processes_go_on_after_a_failure() -> None:
    options = ["--plant=stale-counters", "--seed=0", "--seeds=3", "--steps=40", "--jobs=2"]
    done = subprocess.run(
        [sys.executable, "-m", "atoll", "simulate", "--json", *options],
        capture_output=True,
        check=False,
    )
    assert done.returncode == cli.EXIT_VIOLATION, done.stderr
    summary = json.loads(done.stdout)
    assert summary["seeds"] == 3
    assert len(summary["violations"]) > 1


def test_a_bug_is_taken_out_again() -> None:
    real = Counters.replace
    with planted("stale-counters"):
        assert Counters().replace(b"x", None, ROW) == Counters()
    assert Counters.replace is real
    assert Counters().replace(b"x", None, ROW).rows == 1


def test_a_bug_that_cannot_be_planted() -> None:
    with pytest.raises(PlantedError, match="no planted bug is called x"), planted("x"):
        pass
    with pytest.raises(PlantedError, match="any more"), Patch(cli, "x", print).applied():
        pass
    with pytest.raises(PlantedError, match="compiled"), Patch(trio, "__name__", print).applied():
        pass


def test_branches_count() -> None:
    branch = Branch("a test was here")
    assert branches()["a test was here"] == 0
    branch.reached()
    assert branches()["a test was here"] == 1


def test_the_checker_knows_its_bytes() -> None:
    checker = Checker()
    checker.check_bytes("x-100", 10, payload_bytes("x-100")[10:60])
    with pytest.raises(ViolationError, match="wrong bytes"):
        checker.check_bytes("x-100", 11, payload_bytes("x-100")[10:60])
    with pytest.raises(ViolationError, match="nobody wrote"):
        checker.payload_of("0" * 32)


def run_cli(*arguments: str) -> tuple[int, str]:
    runner = CliRunner(env=cli.HASH_SEED)  # or the command would replace this process
    result = runner.invoke(cli.simulate_command, ("--jobs", "1", *arguments))
    return result.exit_code, result.output


@pytest.mark.process
def test_the_command_gives_sets_the_same_order_in_every_process(tmp_path) -> None:
    program = tmp_path / "simulate.py"
    program.write_text(
        "from storage.simulation import cli\n"
        "cli._print_summary = lambda _: print(set('abcdefghijklmnop'))\n"
        "cli.Sweep.run = lambda *_: ()\n"
        "cli.simulate_command([])\n"
    )
    first, second = (
        subprocess.check_output([sys.executable, program], env=os.environ | {"PYTHONHASHSEED": one})
        for one in "12"
    )
    assert first == second != b""


def test_the_command_tells_of_broken_promises(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(seed: int, steps: int, nodes: int | None, day_s: float) -> Report:
        report = Report(seed, SHAPES[0], trace="ab", events=["1.0 client 0: put c/a: done"])
        report.violation = "it was lost" if seed == 5 else ""
        report.operations = steps
        return report

    monkeypatch.setattr(sweep, "simulate", broken)
    monkeypatch.setenv("ATOLL_INTERPRETED", "1")
    code, text = run_cli("--seed", "4", "--seeds", "3", "--steps", "7", "--nodes", "3")
    assert code == cli.EXIT_VIOLATION
    assert "seed 5 of" in text
    assert "it was lost" in text
    assert ": atoll simulate --seed 5 --seeds 1 --nodes 3 --steps 7" in text
    assert "3 runs, 21 operations" in text
    assert "client 0" not in text
    assert "client 0: put c/a: done" in run_cli("--seed", "5", "--seeds", "1", "--trace")[1]
    code, text = run_cli("--seed", "4", "--seeds", "3", "--json")
    assert code == cli.EXIT_VIOLATION
    found = json.loads(text)
    assert found["violations"] == [{"seed": 5, "violation": "it was lost", "trace": "ab"}]
    assert run_cli("--seed", "0", "--seeds", "3")[0] == 0


@pytest.mark.slow
def test_the_command_runs() -> None:
    code, text = run_cli("--seed", "0", "--seeds", "1", "--minutes", "0.001", "--nodes", "1")
    assert code == 0, text
    assert "1 runs, " in text
    assert "branches that no seed reached:" in text


def test_the_command_names_the_bugs() -> None:
    code, text = run_cli("--plant", "list")
    assert code == 0
    assert [line.split()[0] for line in text.splitlines()] == list(BUGS)


@pytest.mark.parametrize(
    "arguments",
    [("--seeds", "0"), ("--seed", "-1"), ("--steps", "x"), ("--minutes", "0"), ("--nodes", "99")],
)
def test_the_command_refuses_nonsense(arguments: tuple[str, ...]) -> None:
    assert run_cli(*arguments)[0] == 2
