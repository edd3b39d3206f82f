"""Each front of a round is served exactly once, without a memory error or a data race."""

import subprocess
from pathlib import Path

import pytest

from tests.native.test_volume_core import SOURCES

pytestmark = [pytest.mark.long, pytest.mark.process]


@pytest.mark.parametrize("sanitizer", ["address,undefined", "thread"])
def test_random_rounds(tmp_path, sanitizer):
    tested = SOURCES / "volume/round.c", SOURCES / "volume/turn.c"
    sources = [Path(__file__).with_name("round_fuzz.c"), *tested]
    flags = ["-g", f"-fsanitize={sanitizer}", f"-I{SOURCES}", "-o", tmp_path / "fuzz"]
    subprocess.run(["gcc", *flags, *sources], check=True)
    done = subprocess.run([tmp_path / "fuzz"], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")
