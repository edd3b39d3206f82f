"""`make test-long` continues after a failure, and resumes."""

import os
import subprocess
import sys

import pytest

from tests.schedule import ROOT

ENVIRONMENT = {"PATH": os.defpath, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
SAMPLE = """
import os
from pathlib import Path
import pytest

@pytest.mark.long
def test_it(tmp_path):
    (tmp_path / "evidence").touch()
    with open("build/runs", "a") as runs:
        runs.write(os.environ.get("INSIDE", "") + "{name} ")
    assert not Path("build/break-{name}").exists()
"""


@pytest.mark.process
def test_only_what_has_not_passed_at_this_commit_runs(tmp_path):
    def git(*arguments):
        author = ("-c", "user.name=Test", "-c", "user.email=test@example.org")
        subprocess.run(["git", *author, *arguments], cwd=tmp_path, check=True, capture_output=True)

    def run(jobs="1", sandbox=""):
        """Return the exit status, the parts that ran, and the first column of the table."""
        (tmp_path / "build" / "runs").write_text("")
        done = subprocess.run(
            [sys.executable, ROOT / "tools" / "long.py"],
            cwd=tmp_path,
            env=ENVIRONMENT | {"JOBS": jobs, "SANDBOX": sandbox, "TMPDIR": str(tmp_path / "build")},
            capture_output=True,
            text=True,
            check=False,
        )
        column = [line[:15].strip() for line in done.stdout.splitlines()[-3:-1]]
        return done.returncode, sorted((tmp_path / "build" / "runs").read_text().split()), column

    for name in "ab":
        (tmp_path / f"test_{name}.py").write_text(SAMPLE.format(name=name))
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["tests.tiers"]\n')
    (tmp_path / ".gitignore").write_text("build\n__pycache__\n")
    git("init")
    git("add", ".")
    git("commit", "-m", "First")
    (tmp_path / "build").mkdir()
    (tmp_path / "build" / "break-a").touch()
    assert run() == (1, ["a", "b"], ["FAILED", "passed"])
    assert "AssertionError" in (tmp_path / "build" / "long" / "test_a.py.log").read_text()
    (kept,) = tmp_path.glob("build/long-*")
    assert list(kept.rglob("evidence"))
    (tmp_path / "build" / "break-a").unlink()
    assert run() == (0, ["a"], ["passed", "passed earlier"])
    (tmp_path / "uncommitted.py").touch()
    assert run(jobs="2", sandbox="env INSIDE=in-") == (0, ["in-a", "in-b"], ["passed", "passed"])
    (tmp_path / "build" / "long.json").unlink()
    assert run(sandbox="true") == (1, [], ["FAILED", "FAILED"])
    assert "junit.xml is missing" in (tmp_path / "build" / "long" / "test_a.py.log").read_text()
