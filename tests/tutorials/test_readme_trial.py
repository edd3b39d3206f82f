"""Follows the README to the first bucket as any user can, on free ports."""

import pytest

from tests.pages import README, README_TRIAL, Reader, Shell

FREE_PORTS = {
    "atoll up ": "atoll up --listen 127.0.0.1:0 --set control.listen=127.0.0.1:0 ",
    ":5000": ":…",
    ":8080": ":…",
}


@pytest.mark.smoke
@pytest.mark.process
def test_the_trial_stores_an_object(tmp_path):
    shell = Shell(tmp_path / "home")
    try:
        outputs = Reader(README, {"": shell}, FREE_PORTS).follow(*README_TRIAL)
        assert outputs[-1] == "hello\n"
    finally:
        shell.run("atoll down")
