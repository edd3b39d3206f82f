"""A test that fails beside others and passes alone is named, with what it told the first time."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.project.source_tree import ROOT

TESTS = """
from pathlib import Path

def test_sound():
    pass

def test_shaky():
    print("who is there?")
    known = Path("known")
    if not known.exists():
        known.touch()
        raise LookupError("a stranger")

def test_broken():
    assert Path("mended").exists()
"""


def run(folder: Path, *flags: str) -> subprocess.CompletedProcess[str]:
    (folder / "test_them.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.flaky", *flags]
    return subprocess.run(
        command,
        cwd=folder,
        env={"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
def test_a_flaky_test_is_named_with_its_first_failure(tmp_path: Path) -> None:
    first = run(tmp_path, "-p", "tests.workers", "--workers", "1")
    assert first.returncode == 1
    assert "FLAKY" not in first.stdout
    second = run(tmp_path, "--lf", "--alone")
    assert second.returncode == 1, "one is broken"
    assert "FLAKY test_them.py::test_shaky" in second.stdout
    assert "LookupError: a stranger" in second.stdout
    assert "who is there?" in second.stdout
    assert "FLAKY test_them.py::test_broken" not in second.stdout
    (tmp_path / "mended").touch()
    third = run(tmp_path, "--lf", "--alone")
    assert third.returncode == 0
    assert third.stdout.splitlines()[-2] == "FLAKY test_them.py::test_broken"
