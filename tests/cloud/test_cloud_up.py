"""`atoll up` on a real cloud: flags, addresses, and where the sign-in link is printed."""

import os
import re
import subprocess

import pytest

from tests.cloud.running_cloud import ATOLL, STORE

pytestmark = pytest.mark.slow

UP = ("up", "--detach", "--listen", "127.0.0.1:0", "--workers", "1")


def test_flags_are_saved_or_refused_and_addresses_are_checked(cloud):
    done = cloud.atoll(*UP, *STORE, "--tls", "--save")
    assert (done.returncode, done.stderr) == (0, "")
    assert "tls = true" in cloud.folder.config_file.read_text()
    assert cloud.atoll("logs", "--level", "warning").stdout == ""
    assert '"request"' not in cloud.folder.log.read_text()

    refused = cloud.atoll("up", "--detach", "--replicas", "3")
    assert (refused.returncode, refused.stdout) == (2, "")

    cloud.folder.tls_server.unlink()  # so that the client cannot verify the server any more
    failed = cloud.atoll("up", "--detach")
    assert failed.returncode == 1
    assert "FAILS" in failed.stdout
    assert "https://" not in failed.stdout


@pytest.mark.long
def test_a_sign_in_link_is_printed_only_on_a_terminal(cloud):
    assert "/link#" not in cloud.atoll(*UP, "--services", "identity,dashboard").stdout
    ours, theirs = os.openpty()
    with open(ours, "rb", buffering=0) as terminal, open(theirs, "wb") as output:
        command = [*ATOLL, "up", "--detach", "--data", str(cloud.folder.root)]
        subprocess.run(command, stdout=output, check=True, timeout=60)
        (code,) = re.findall(r"/link#(\w{32})", terminal.read(4096).decode())
    cloud.atoll("down")
    assert not [one for one in cloud.folder.log.parent.iterdir() if code in one.read_text()]
