"""Each of conda-forge's Pythons installs Atoll from a git URL with `uv tool`, and runs a cloud."""

import os
import subprocess

import pytest

from tests.hosts.fresh_system import DEADLINE_S, PATIENT, SANDBOX, copy_sources
from tests.sandbox.sandbox import ENTER
from tests.schedule import ROOT

pytestmark = [pytest.mark.long, pytest.mark.process, pytest.mark.root]

# The sandbox gets its own /usr/local/share, with what `atoll setup` would build there.
CLOUD = f"""
mount -t tmpfs share /usr/local/share && mkdir /usr/local/share/atoll
cp -R {ROOT}/build/tiny.qcow2 {ROOT}/build/console /usr/local/share/atoll
bin=$PWD/tools/atoll/bin
$bin/atoll up --detach {PATIENT}
{ROOT}/tests/hosts/first_server.sh $bin/atoll $bin/python
$bin/atoll down
"""


@pytest.mark.parametrize("version", ["3.11", "3.12", "3.13", "3.14"])
def test_conda_forges_python(version, tmp_path):
    python = ROOT / "build" / "pythons" / version / "bin" / "python"
    if not python.exists():
        pytest.skip("conda-forge's Python is not installed; run tools/long/pythons.sh")
    copy_sources(tmp_path / "source")
    install = f"""
        cd {ROOT} && . tools/uv.sh && cd {tmp_path}/source
        git init -q && git add -A && git -c user.name=t -c user.email=t@example.org commit -qm t
        $uv tool install -q --compile-bytecode --python {python} git+file://{tmp_path}/source
    """
    variables = {"UV_TOOL_DIR": f"{tmp_path}/tools", "UV_TOOL_BIN_DIR": f"{tmp_path}/bin"}
    variables |= {"XDG_STATE_HOME": f"{tmp_path}/state"}
    for command in (("sh", "-ec", install), (*SANDBOX, *ENTER, "sh", "-ec", CLOUD)):
        environment = os.environ | variables
        subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=DEADLINE_S)
