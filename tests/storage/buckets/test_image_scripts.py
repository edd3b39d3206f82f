"""The image's `mc` and `atoll` scripts, with their paths changed to those of this machine."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from atoll.compiled import ROOT
from atoll.testing import temporary_store

pytestmark = [pytest.mark.long, pytest.mark.process]

INIT_SCRIPT = """
until mc alias set local "$URL" "$KEY" -- "$SECRET"; do sleep 1; done
mc ready local
mc mb --ignore-existing local/uploads
mc anonymous set download local/uploads
mc admin user add local web web-secret
mc admin policy attach local readwrite --user web
MC_HOST_web="http://web:web-secret@${URL#http://}" mc ls web
"""


@pytest.fixture
def shell(tmp_path):
    """Return a function that runs a script in a container that has no healthy store of its own."""
    for name in "atoll", "find-store", "mc":
        text = (ROOT / "container/bin" / name).read_text().replace("/usr/local/bin", str(tmp_path))
        (tmp_path / name).write_text(text.replace("/opt/atoll", sys.prefix))
    (tmp_path / "healthcheck").write_text("#!/bin/sh\necho checked this container; kill $PPID\n")
    for name in "atoll", "healthcheck", "mc":
        (tmp_path / name).chmod(0o755)

    def run(script, **variables):
        variables |= {"PATH": f"{tmp_path}:{os.defpath}", "MC_CONFIG_DIR": tmp_path / "config"}
        variables.setdefault("ATOLL_DATA", tmp_path / "empty")
        done = subprocess.run(
            ["sh", "-ec", script], env=variables, capture_output=True, text=True, timeout=60
        )
        return done.returncode, done.stdout + done.stderr

    return run


def test_an_init_script_runs_in_a_second_container(shell, tmp_path):
    assert "checked this container" in shell("mc ready local")[1]
    with temporary_store() as store:
        key = {"URL": store.endpoint_url, "KEY": store.access_key, "SECRET": store.secret_key}
        status, output = shell(INIT_SCRIPT, **key)
        assert (status, output.split()[-1]) == (0, "uploads/"), output

        # The server's own container, in which `minio server` uses another volume.
        (tmp_path / "volume").mkdir()
        (tmp_path / "volume/.atoll").symlink_to(Path(store.data).absolute())
        server = {"ATOLL_DATA": "/data/.atoll", "MINIO_VOLUMES": tmp_path / "volume"}
        assert "Access        download" in shell("atoll bucket show uploads", **server)[1]
        assert "checked this container" in shell("mc ready local", **server)[1]
