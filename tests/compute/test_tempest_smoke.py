"""OpenStack's own smoke tests (tempest) for images, volumes, networks and servers.

TEMPEST='test_images.*smoke' pytest tests/compute/test_tempest_smoke.py    runs some of them
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from configparser import ConfigParser
from pathlib import Path
from typing import Any

import pytest

sys.path.append(str(Path(__file__).parents[1] / "cloud"))  # for running_cloud

from real_cloud import CLIENTS, FLAGS, end
from real_user import GLANCE, NEUTRON, User
from running_cloud import RunningCloud

from compute.names import FIRST_IMAGE
from net.names import PUBLIC

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

PROGRAMS = CLIENTS.parents[1] / "tempest" / "bin"
SMOKE = r"tempest\.(api\.(image|volume|network|compute)|scenario)\..*smoke"
DEADLINE_S = 1500
LEFT_OUT = {
    "test_list_api_versions": "it looks for v2.0 of compute, which nothing here needs any more",
}
"""Tests that are not run → why."""
SKIPPED = {
    "IPv6 Tests are disabled": "networks have IPv4 only",
    "Horizon support is required": "the dashboard is another one",
    "Less than 2 compute nodes": "servers run on one host",
}
"""What tempest says of tests that it skips → why that is so."""


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, "--set", "identity.guesses_per_minute_max=100000")
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


def configuration(cloud: RunningCloud, folder: Path) -> dict[str, dict[str, Any]]:
    """Return what tempest has to know of a cloud."""
    user, told = User(cloud.folder.root), cloud.credentials()
    image = user.named(f"{GLANCE}/images?status=active", FIRST_IMAGE)["id"]
    network = user.named(f"{NEUTRON}/networks", PUBLIC)["id"]
    extensions = user.ask("GET", f"{NEUTRON}/extensions")["extensions"]
    return {
        "DEFAULT": {"log_file": folder / "tempest.log"},
        "oslo_concurrency": {"lock_path": folder},
        "auth": {
            "admin_username": "admin",
            "admin_password": told["OS_PASSWORD"],
            "admin_project_name": "admin",
            "admin_domain_name": "Default",
            "tempest_roles": "member",
        },
        "identity": {"uri_v3": told["OS_AUTH_URL"], "region": told["OS_REGION_NAME"]},
        "service_available": {"swift": True, "horizon": False},
        "compute": {
            "image_ref": image,
            "image_ref_alt": image,
            "flavor_ref": "42",
            "flavor_ref_alt": "1",
            "build_timeout": 300,
            "build_interval": 1,
        },
        "compute-feature-enabled": {
            "config_drive": False,
            "metadata_service": False,  # there is one, but guests cannot leave passwords there
        },
        "validation": {
            "image_ssh_user": "root",
            "image_alt_ssh_user": "root",
            "connect_method": "floating",
            "connect_timeout": 60,
            "ssh_timeout": 300,
            "ping_timeout": 120,
        },
        "network": {"public_network_id": network, "floating_network_name": PUBLIC},
        "network-feature-enabled": {
            "ipv6": False,
            "floating_ips": True,
            "api_extensions": ",".join(one["alias"] for one in extensions),
        },
        "volume": {"build_interval": 1, "volume_size": 1},
    }


def prepare(folder: Path, told: dict[str, dict[str, Any]]) -> dict[str, str]:
    """Write tempest's configuration; return its environment."""
    parser = ConfigParser(interpolation=None)
    parser.read_dict(told)
    with (folder / "tempest.conf").open("w") as file:
        parser.write(file)
    own = folder / "bin"
    own.mkdir()
    (own / "ping").symlink_to(str(shutil.which("busybox")))  # a machine may have no other
    path = os.pathsep.join((str(own), str(PROGRAMS), os.environ["PATH"]))
    return {**os.environ, "TEMPEST_CONFIG_DIR": str(folder), "PATH": path}


def run_smoke(folder: Path, told: dict[str, dict[str, Any]], tests: str) -> str:
    """Return the report of tempest's tests, one line each."""
    find = "import os, tempest; print(os.path.dirname(tempest.__file__))"
    package = subprocess.check_output([PROGRAMS / "python", "-c", find], text=True).strip()
    (folder / ".stestr.conf").write_text(
        f"[DEFAULT]\ntest_path={package}/test_discover\ntop_dir={Path(package).parent}\n"
        "group_regex=([^\\.]*\\.)*\n"
    )
    done = subprocess.run(
        [PROGRAMS / "stestr", "run", "--serial", "--exclude-regex", "|".join(LEFT_OUT), tests],
        cwd=folder,
        env=prepare(folder, told),
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    return done.stdout + done.stderr


def test_smoke(cloud: RunningCloud, tmp_path: Path) -> None:
    folder = tmp_path / "tempest"
    folder.mkdir()
    report = run_smoke(folder, configuration(cloud, folder), os.environ.get("TEMPEST", SMOKE))
    assert re.search(r"Failed: 0\n", report), report[-20_000:]
    reasons = re.findall(r"SKIPPED: (.*)", report)
    assert [one for one in reasons if not any(known in one for known in SKIPPED)] == []
