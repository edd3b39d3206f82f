"""The rules of the test tiers hold: see docs/dev/testing.md."""

import fcntl
import itertools
import os
import shutil
import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

from tests import cost_record
from tests.cost_record import Cost
from tests.schedule import ROOT, expected_seconds, wait_for_compiler
from tests.tiers import BUDGET_CPU_S, NEEDS, affordable

SAMPLE = """
import subprocess
import pytest
from tests.tiers import needs

@pytest.fixture
@needs("server")
def database():
    subprocess.run("true")

@pytest.fixture
def service(database): ...

def test_plain(): ...

def test_with_fixture(service): ...

@pytest.mark.process
def test_marked():
    subprocess.run("true")

def test_unmarked():
    subprocess.run("true")

@pytest.mark.slow
def test_without_server():
    pytest.skip("postgresql is not installed")

@pytest.mark.slow
def test_without_privilege():
    pytest.skip("may not mount")
"""


def outcomes(folder, *options):
    """Run SAMPLE; return the exit status and the outcome of each test that was selected."""
    (folder / "test_sample.py").write_text(SAMPLE)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-v", "--disable-warnings", "-p", "tests.tiers", *options],
        cwd=folder,
        env={"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    lines = (
        line.split() for line in done.stdout.splitlines() if line.startswith("test_sample.py::")
    )
    return done.returncode, {words[0].partition("::test_")[2]: words[1] for words in lines}


@pytest.mark.process
def test_a_quick_test_that_starts_a_process_fails(tmp_path):
    assert outcomes(tmp_path, "--quick") == (1, {"plain": "PASSED", "unmarked": "FAILED"})


@pytest.mark.process
def test_fixtures_set_markers(tmp_path):
    assert outcomes(tmp_path, "-m", "server and process") == (0, {"with_fixture": "PASSED"})


@pytest.mark.process
def test_a_missing_server_fails_and_other_skips_stay(tmp_path):
    expected = {"without_server": "FAILED", "without_privilege": "SKIPPED"}
    assert outcomes(tmp_path, "-m", "slow", "--require-installed") == (1, expected)


@pytest.mark.process
def test_a_cheap_test_that_starts_a_program_is_kept_out_of_make_test(tmp_path):
    outcomes(tmp_path, "-p", "tests.costs", "--tier=test", "--save-costs=record")
    fits = affordable(cost_record.read(tmp_path / "record"), BUDGET_CPU_S)
    assert {name: fit for (_, name), fit in fits.items()} == {
        "test_plain": True,
        "test_unmarked": False,
    }


MARKERS = ("long", "smoke", "slow", *NEEDS)
COMBINATIONS = [
    markers
    for size in range(3)
    for markers in itertools.combinations(MARKERS, size)
    if "smoke" not in markers or NEEDS.keys() & markers <= {"process"}
]
RECORDED_S = {"cheap": 0.1, "expensive": BUDGET_CPU_S + 1, "new": None}


def write_project(folder):
    """Write a project with a test for each cost and each pair of markers; return their names."""
    for name in ("tests", "tools", ".venv/bin"):
        (folder / name).mkdir(parents=True)
    for name in ("__init__", "cost_record", "costs", "flaky", "sampling", "schedule", "tiers"):
        shutil.copy(ROOT / "tests" / f"{name}.py", folder / "tests")
    shutil.copy(ROOT / "tests/workers.py", folder / "tests")
    shutil.copytree(ROOT / "tests/sandbox", folder / "tests/sandbox")
    shutil.copy(ROOT / "tools/test.sh", folder / "tools")
    programs = {"pytest": f'exec {sys.executable} -m pytest "$@"', "nproc": "echo 1"}
    for name, command in programs.items():
        (folder / ".venv/bin" / name).write_text(f"#!/bin/sh\n{command}")
        (folder / ".venv/bin" / name).chmod(0o755)
    names, costs, text = [], [], "import pytest\n"
    for markers, (kind, cpu_s) in itertools.product(COMBINATIONS, RECORDED_S.items()):
        names.append(name := "_".join(("test", kind, *markers)))
        text += "".join(f"@pytest.mark.{marker}\n" for marker in markers) + f"def {name}(): ...\n"
        if cpu_s:
            costs.append(Cost("tests/test_all.py", name, "", cpu_s, cpu_s))
    (folder / "tests/test_all.py").write_text(text)
    cost_record.write(folder / "tests/costs.txt", costs)
    return names


@pytest.mark.process
def test_every_test_belongs_to_exactly_one_tier(tmp_path):
    names = write_project(tmp_path)
    environment = {
        "PATH": f"{tmp_path}/.venv/bin:{os.environ['PATH']}",
        "ATOLL_IN_SANDBOX": "1",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTEST_PLUGINS": "tests.costs,tests.flaky,tests.sampling,tests.schedule,tests.tiers",
        "PYTEST_ADDOPTS": "-p tests.workers --disable-warnings",
    }
    printed = {
        tier: subprocess.check_output(
            [tmp_path / "tools/test.sh", tier], env=environment, text=True
        )
        for tier in ("test", "test-full")
    }
    measured = tmp_path / "build/costs"
    cost_record.main(measured, tmp_path / "record")
    long = [name for name in names if "_long" in name]
    ran = [cost.function for cost in cost_record.read(tmp_path / "record")]
    assert sorted(ran + long) == sorted(names)

    first = {cost.function for cost in cost_record.read(measured / "test.txt")}
    smoke = {name for name in ran if "_smoke" in name}
    assert first == smoke | {"test_cheap", "test_cheap_slow", "test_new"}
    closing = printed["test"].partition(f"\n{len(first)} passed")[2]
    assert f"Left out: {len(ran) - len(first)} tests that `make test-full` runs.\n" in closing
    assert " 3 are too expensive, or start a program\n" in closing
    assert closing.endswith(f"Left out: {len(long)} tests that `make test-long` runs.\n")


@pytest.mark.process
def test_a_smoke_test_may_not_need_root(tmp_path):
    text = "import pytest\n@pytest.mark.smoke\n@pytest.mark.root\ndef test_both(): ..."
    (tmp_path / "test_both.py").write_text(text)
    assert outcomes(tmp_path, "--tier", "test") == (pytest.ExitCode.USAGE_ERROR, {})


def test_a_file_takes_as_long_as_its_selected_tests_whether_recorded_or_not():
    def item(nodeid, marker=""):
        path = nodeid.partition("::")[0]
        return SimpleNamespace(nodeid=nodeid, path=path, get_closest_marker=marker.__eq__)

    costs = [Cost("old.py", "test_in", "", 1, 2), Cost("old.py", "test_out", "", 9, 9)]
    items = [item("old.py::test_in[1]"), item("old.py::test_in[2]"), item("old.py::test_a", "slow")]
    items.append(item("new.py::test_b", "process"))
    assert expected_seconds(items, costs) == {"old.py": 3, "new.py": 5}


def test_an_incomplete_run_is_not_recorded(tmp_path):
    cost_record.write(tmp_path / "test.txt", [])
    with pytest.raises(SystemExit, match=r"test-full\.txt is missing"):
        cost_record.main(tmp_path, tmp_path / "record")
    assert not (tmp_path / "record").exists()


def test_every_run_of_make_test_requires_the_servers():
    script = (ROOT / "tools" / "test.sh").read_text()
    assert script.count("--require-installed") == script.count("bin/pytest") > 0


@pytest.mark.process
@pytest.mark.parametrize("verdict", [0, 1, 2, 5])
def test_a_rerun_that_passes_does_not_change_the_verdict(tmp_path, verdict):
    for folder in ("tools", "tests", ".venv/bin"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "tools/test.sh").symlink_to(ROOT / "tools/test.sh")
    cases = f"*--lf*) exit 0;; *) exit {verdict};;"
    (tmp_path / ".venv/bin/pytest").write_text(f'#!/bin/sh\ncase "$*" in {cases} esac')
    (tmp_path / ".venv/bin/pytest").chmod(0o755)
    assert subprocess.run([tmp_path / "tools/test.sh", "test-full"]).returncode == verdict


def test_a_cloud_waits_until_the_compiler_is_done(tmp_path):
    waiter = threading.Thread(target=wait_for_compiler, args=[tmp_path / "lock"])
    with (tmp_path / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        waiter.start()
        waiter.join(0.05)
        assert waiter.is_alive()
    waiter.join(10)
    assert not waiter.is_alive()
