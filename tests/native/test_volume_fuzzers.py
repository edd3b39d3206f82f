"""Fuzzes the C code of the NBD server and of the volume log, under ASan and UBSan."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.native.test_volume_core import FLAGS, LINKED, SOURCES

pytestmark = [pytest.mark.long, pytest.mark.process]

FACTOR = int(os.environ.get("FUZZ_FACTOR", "1"))


@pytest.fixture(scope="module")
def fuzzer(tmp_path_factory):
    program = tmp_path_factory.mktemp("fuzzer") / "volume_fuzz"
    sources = [Path(__file__).with_name("volume_fuzz.c"), *sorted(SOURCES.glob("*.c"))]
    subprocess.run(["gcc", *FLAGS, f"-I{SOURCES}", *sources, *LINKED, "-o", program], check=True)
    return program


@pytest.mark.parametrize(("target", "runs"), [("nbd", 1000), ("log", 5000)])
def test_no_input_breaks_the_core(fuzzer, target, runs):
    command = [fuzzer, target, str(runs * FACTOR)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=600 * FACTOR)
    assert (done.returncode, done.stderr) == (0, "")
    assert int(done.stdout) > 20 * runs, "the fuzzer must get past the first checks"
