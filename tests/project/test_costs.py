"""The most expensive test files are named, with what they took."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.project.source_tree import ROOT

BUSY = """
import time

def test_busy():
    until_s = time.process_time() + {cpu_s}
    while time.process_time() < until_s:
        pass
"""


@pytest.mark.process
def test_the_most_expensive_files_are_named(tmp_path: Path) -> None:
    for name, cpu_s in (("cheap", 0), ("dear", 0.2), ("dearest", 1)):
        (tmp_path / f"test_{name}.py").write_text(BUSY.format(cpu_s=cpu_s))
    plugins = ("-p", "tests.costs", "-p", "tests.workers")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", *plugins, "--workers", "1", "--costs", "2"],
        cwd=tmp_path,
        env={"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=True,
    )
    _, title, _, *named, total, _ = done.stdout[done.stdout.index("\n==") :].splitlines()
    assert "the most expensive files" in title
    rows = [line.split(maxsplit=2) for line in (*named, total)]
    assert [name for _, _, name in rows] == ["test_dearest.py", "test_dear.py", "all 3 files"]
    assert all(float(cpu_s) >= 0.2 for cpu_s, _, _ in rows)
