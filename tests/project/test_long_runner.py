"""`make test-long` tests a frozen commit, continues after a failure, and resumes in any clone."""

import os
import subprocess
import sys
import time

import pytest

from tests.schedule import ROOT
from tools.long_inputs import RESULTS, Inputs
from tools.long_results import Record

pytestmark = pytest.mark.process

SAMPLE = """
import os, time
from pathlib import Path
import pytest

@pytest.mark.long
def test_it(tmp_path):
    (tmp_path / "evidence").touch()
    control = Path(os.environ["TMPDIR"])
    with (control / "runs").open("a") as runs:
        runs.write(os.environ["INSIDE"] + "{name} ")
    if (control / "skip-{name}").exists():
        pytest.skip("this machine cannot")
    while (control / "hold-{name}").exists():
        time.sleep(0.01)
    assert not (control / "break-{name}").exists()
    assert Path("product.py").read_text() == "good"
"""
FILES = {
    ".gitignore": "build\n.venv\n__pycache__\n",
    "Makefile": "prepare-long:\n\tmkdir -p .venv/bin; cp python .venv/bin; chmod +x .venv/bin/*\n",
    "python": f'#!/bin/sh\nexec {sys.executable} -P "$@"\n',
    "conftest.py": 'pytest_plugins = ["tests.tiers"]\n',
    "pytest.ini": "[pytest]\naddopts = --import-mode=importlib\n",
    "product.py": "good",
    **{f"tests/test_{name}.py": SAMPLE.format(name=name) for name in "ab"},
}


class Repository:
    """A repository to run in. The files in `control` steer its tests, and record their runs."""

    def __init__(self, path, control):
        self.path, self.control = path, control

    def git(self, *arguments):
        author = ("-c", "user.name=Test", "-c", "user.email=test@example.org")
        return subprocess.check_output(["git", *author, *arguments], cwd=self.path, text=True)

    def commit(self, files):
        for name, text in files.items():
            (self.path / name).parent.mkdir(parents=True, exist_ok=True)
            (self.path / name).write_text(text)
        self.git("add", ".")
        self.git("commit", "-qm", "Change")
        return self.git("rev-parse", "HEAD")[:8]

    def start(self, *arguments, **variables):
        (self.control / "runs").write_text("")
        environment = {"PATH": os.defpath, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "INSIDE": ""}
        environment |= {"PYTHONPATH": str(ROOT), "TMPDIR": str(self.control), **variables}
        return subprocess.Popen(
            [sys.executable, "-P", "-m", "tools.long", *arguments],
            cwd=self.path,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def finish(self, process):
        """Return the exit status, the tests that ran, and the outcomes and commits of the table."""
        self.output = process.communicate(timeout=120)[0]
        rows = [line.split()[1:3] for line in self.output.splitlines() if line[:6] == "tests/"]
        return process.returncode, self.runs(), list(map(" ".join, rows))

    def run(self, *arguments, **variables):
        return self.finish(self.start(*arguments, **variables))

    def runs(self):
        return (self.control / "runs").read_text().split()


@pytest.fixture
def repository(tmp_path):
    repository = Repository(tmp_path / "first", tmp_path)
    repository.path.mkdir()
    repository.git("init", "-q")
    return repository


@pytest.mark.long
def test_only_parts_without_a_valid_result_run(repository, tmp_path):
    first = repository.commit(FILES)
    (tmp_path / "break-a").touch()
    assert repository.run() == (1, ["a", "b"], [f"FAILED {first}", f"passed {first}"])
    assert "AssertionError" in (repository.path / "build/long/tests/test_a.py.log").read_text()
    (kept,) = tmp_path.glob("long-*")
    assert list(kept.rglob("evidence"))

    (tmp_path / "break-a").unlink()
    second = repository.commit({"CHANGELOG.md": "News"})
    (repository.path / "product.py").write_text("uncommitted")
    expected = [f"passed {second}", f"passed {first}"]
    assert repository.run("-k", "test_a") == (0, ["a"], expected[:1])  # possibly not the whole file
    assert repository.run(JOBS="2", SANDBOX="env INSIDE=in-") == (0, ["in-a"], expected)

    third = repository.commit({})
    assert repository.run(SANDBOX="true") == (1, [], [f"FAILED {third}"] * 2)
    assert "xml is missing" in (repository.path / "build/long/tests/test_a.py.log").read_text()


@pytest.mark.long
def test_another_clone_finishes_an_interrupted_run_while_work_goes_on(repository, tmp_path):
    first = repository.commit(FILES)
    (tmp_path / "hold-b").touch()
    process, deadline_s = repository.start(), time.monotonic() + 120
    try:
        while repository.runs() != ["a", "b"]:
            assert process.poll() is None
            assert time.monotonic() < deadline_s
            time.sleep(0.01)
        assert repository.run() == (2, [], [])
        assert "another run is using" in repository.output
    finally:
        process.terminate()
        interrupted = repository.finish(process)
        (tmp_path / "hold-b").unlink()
    assert interrupted == (1, [], [f"passed {first}", "not run"])

    repository.commit({"product.py": "bad"})
    repository.git("clone", "-q", ".", tmp_path / "second")
    clone = Repository(tmp_path / "second", tmp_path)
    assert clone.run() == (0, ["b"], [f"passed {first}"] * 2)
    assert "HEAD has changed the inputs of 2 of 2 test files" in clone.output
    assert '"unfinished": ""' in (clone.path / RESULTS).read_text()


@pytest.mark.long
def test_skipped_tests_run_again_until_a_machine_can_run_them(repository, tmp_path):
    both = FILES["tests/test_a.py"] + SAMPLE.format(name="c").replace("test_it", "test_other")
    first = repository.commit(FILES | {"tests/test_a.py": both, "tests/test_b.py": ""})
    (tmp_path / "skip-c").touch()
    assert repository.run() == (0, ["a", "c"], ["passed, 1"])
    assert repository.run() == (0, ["c"], ["passed, 1"])
    (tmp_path / "skip-c").unlink()
    assert repository.run() == (0, ["c"], [f"passed {first}"])
    assert repository.run() == (0, [], [f"passed {first}"])


BROKEN_BUILD = FILES | {"Makefile": "prepare-long:\n\tfalse\n"}


def test_a_failed_build_ends_a_new_run_but_not_a_resumed_one(repository, monkeypatch):
    repository.commit(BROKEN_BUILD)
    monkeypatch.chdir(repository.path)
    for unfinished in ("", repository.git("rev-parse", "HEAD").strip()):
        Record(unfinished).save()
        assert repository.run() == (1, [], [])
        assert Record.load().unfinished == unfinished


def test_gits_variables_do_not_lead_to_uncommitted_work(repository):
    repository.commit(BROKEN_BUILD)
    (repository.path / "product.py").write_text("uncommitted")
    repository.run(GIT_DIR=f"{repository.path}/.git", GIT_WORK_TREE=str(repository.path))
    assert (repository.path / "product.py").read_text() == "uncommitted"


@pytest.mark.parametrize(
    ("variables", "results", "message"),
    [
        ({"COMMIT": "nowhere"}, None, "nowhere is not a commit"),
        ({"JOBS": "0"}, None, "JOBS=0 is not a positive number"),
        ({}, "<<<<<<< HEAD", f"cannot read {RESULTS}"),
    ],
)
def test_bad_input_is_refused(repository, variables, results, message):
    repository.commit(FILES | ({RESULTS: results} if results else {}))
    assert repository.run(**variables) == (2, [], [])
    assert message in repository.output


def test_what_a_part_depends_on(repository, monkeypatch):
    used = {
        "tests/a/test_it.py": '"""See docs/page.md."""\nfrom tests.b import imported\n'
        'from . import near\nrun("-m tests.program", HERE / "script.py")',
        "tests/a/near.py": 'os.environ.get("SEED", os.environ.get("PATH"))',
        "tests/a/conftest.py": "import tests.b.fixtures",
        "tests/b/imported.py": "from benchmarks.load import free_port",
        "conftest.py": 'pytest_plugins = ["tests.plugin"]',
    }
    names = "b/fixtures.py b/script.py b/data.json b/app/main.py plugin.py program/__main__.py"
    used |= {f"tests/{name}": "" for name in names.split()}
    used |= {f"tests/{folder}__init__.py": "" for folder in ("", "a/", "b/", "program/")}
    used |= dict.fromkeys(("benchmarks/load.py", "storage/any.py", "constraints.txt"), "")
    pages = {"README.md": "", "docs/page.md": ""}
    others = {"tests/a/test_page.py": 'follow("page.md")', "tests/b/conftest_of_nobody.py": ""}
    others |= {"tests/project/__init__.py": "", "tests/project/test_all.py": ""}
    others |= {"tests/program/test_program.py": "", "benchmarks/other.py": ""}
    inputs = {**used, **pages, **others}
    repository.commit(inputs | {"CHANGELOG.md": "", RESULTS: ""})
    monkeypatch.chdir(repository.path)
    commit = Inputs("HEAD")
    assert commit.of("tests/a/test_it.py") == (used.keys(), {"SEED"})
    assert commit.of("tests/a/test_page.py")[0] >= pages.keys()
    assert commit.of("tests/project/test_all.py")[0] == inputs.keys()
    digest = commit.digest("tests/a/test_it.py")
    monkeypatch.setenv("SEED", "2")
    assert commit.digest("tests/a/test_it.py") != digest


@pytest.mark.parametrize("name", ["ATOLL_INTERPRETED", "PYTEST_ADDOPTS"])
def test_every_part_depends_on_the_variables_that_steer_pytest(repository, monkeypatch, name):
    repository.commit(FILES)
    monkeypatch.chdir(repository.path)
    digest = Inputs("HEAD").digest("tests/test_a.py")
    monkeypatch.setenv(name, "other")
    assert Inputs("HEAD").digest("tests/test_a.py") != digest


def test_results_of_a_shallow_clone_are_not_valid_in_a_full_one(repository, monkeypatch, tmp_path):
    repository.commit(FILES)
    repository.git("clone", "-q", "--depth=1", repository.path.as_uri(), tmp_path / "shallow")
    monkeypatch.chdir(tmp_path / "shallow")
    digest = Inputs("HEAD").digest("tests/test_a.py")
    monkeypatch.chdir(repository.path)
    assert Inputs("HEAD").digest("tests/test_a.py") != digest
