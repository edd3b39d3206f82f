"""The commands of docs/reference/networks.md, by copy and paste into a shell beside a new cloud."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.compute.real_cloud import CLIENTS, FLAGS, end
from tests.compute.real_user import NEUTRON, User

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

PAGE = Path(__file__).parents[2] / "docs/reference/networks.md"


def check_bill(data: Path) -> None:
    """See that the page's metering label bills a packet that leaves by the gateway."""
    (outer,) = User(data).named(f"{NEUTRON}/routers", "router")["external_gateway_info"][
        "external_fixed_ips"
    ]

    def is_billed() -> bool:
        subprocess.check_output(["busybox", "ping", "-c1", "-W60", outer["ip_address"]])
        meter = (Path(sys.executable).with_name("atoll"), "meter", "--project", "demo")
        return "bandwidth" in subprocess.check_output([*meter, "--data", data], text=True)

    wait_for(is_billed, 180)


def test_commands_work_and_print_what_the_page_shows(tmp_path: Path) -> None:
    path = os.pathsep.join((str(CLIENTS), str(Path(sys.executable).parent), os.environ["PATH"]))

    def paste(script: str, status: int = 0) -> str:
        command = ("sh", "-ec", f". atoll-data/credentials.env\n{script}")
        done = subprocess.run(
            command, cwd=tmp_path, env=os.environ | {"PATH": path}, capture_output=True, text=True
        )
        assert done.returncode == status, (script, done.stdout, done.stderr)
        return done.stdout + done.stderr

    cloud, page = RunningCloud(tmp_path / "atoll-data"), PAGE.read_text()
    cloud.start(*FLAGS, "--set", "metering.interval_s=10")
    try:
        for script in re.findall(r"```sh\n(.*?)```", page, re.DOTALL):
            if "openstack" in script:
                paste(script)
        ((question, shown),) = re.findall(r"```console\n\$ (.*?)\n(.*?)…", page, re.DOTALL)
        printed = paste(question, 1)
        assert printed.startswith(shown)
        paste(printed.splitlines()[-1])
        assert "Port db has no running guest." in paste(question, 1)
        assert "yes " in paste("atoll reach 10.64.0.4 192.0.2.7 --udp 53")
        assert "'nobody' is neither a port" in paste("atoll reach nobody db", 2)
        assert "OS_PASSWORD is not set" in paste("OS_PASSWORD= atoll reach shop db", 2)
        check_bill(cloud.folder.root)
    finally:
        end(cloud)
    assert cloud.surprises() == []
