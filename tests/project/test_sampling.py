"""`make test` runs a sample of a sweep, and `make test-long` the rest."""

import subprocess
import sys

import pytest

from tests.schedule import ROOT

SAMPLE = """
import pytest
from hypothesis import given, settings, strategies

@pytest.mark.sample(seed=[0, 2])
@pytest.mark.parametrize("seed", range(4))
def test_sweep(seed):
    print(f"<seed {seed}>")

@settings(max_examples=60, deadline=None)
@given(strategies.integers())
def test_property(number):
    print("<example>")
"""


@pytest.mark.process
@pytest.mark.parametrize(
    ("options", "seeds", "examples"),
    [
        (["-m", "not long", "--few-examples"], [0, 2], 20),
        (["-m", "long or hypothesis"], [1, 3], 60),
    ],
)
def test_the_two_tiers_cover_a_sweep(tmp_path, options, seeds, examples):
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    plugins = ("-p", "tests.sampling", "-p", "_hypothesis_pytestplugin")
    printed = subprocess.check_output(
        [sys.executable, "-m", "pytest", "-s", "--disable-warnings", *plugins, *options],
        cwd=tmp_path,
        env={"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        text=True,
    )
    assert [seed for seed in range(4) if f"<seed {seed}>" in printed] == seeds
    assert printed.count("<example>") == examples
