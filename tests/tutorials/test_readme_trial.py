"""Follows the README's first ``console`` block as any user can, on free ports."""

import re

import pytest

from tests.pages import ROOT, Reader, Shell

FREE_PORTS = {
    "atoll up ": "atoll up --listen 127.0.0.1:0 --set control.listen=127.0.0.1:0 ",
    ":5000": ":…",
    ":8080": ":…",
}


@pytest.mark.smoke
@pytest.mark.process
def test_the_trial_stores_an_object(tmp_path):
    block = re.search(r"^```console\n.*?^```", (ROOT / "README.md").read_text(), re.M | re.S)[0]
    assert "s3 cp" in block
    (page := tmp_path / "trial.md").write_text(block)
    shell = Shell(tmp_path / "home")
    try:
        Reader(page, {"": shell}, FREE_PORTS).follow()
    finally:
        shell.run("atoll down")
