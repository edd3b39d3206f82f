"""The provider's own acceptance tests for servers, on simulated hosts.

ACCEPTANCE='TestAccComputeV2Flavor' pytest tests/tofu/test_provider_compute.py    runs some of them
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

sys.path += [str(Path(__file__).parents[1] / name) for name in ("cloud", "compute")]

from real_user import GLANCE, NEUTRON, NOVA, User
from simulated_hosts import simulated_cloud

from compute.names import FIRST_IMAGE
from identity.folder import IdentityFolder
from net.names import FIRST_PORT, PUBLIC

TOOLS = Path(__file__).parents[2] / "build" / "tofu"
TOFU = TOOLS / "opentofu" / "bin" / "tofu"
SUITE = TOOLS / "bin" / "provider.test"
pytestmark = [
    pytest.mark.long,
    pytest.mark.sandbox(deadline_s=3 * 3600),
    pytest.mark.skipif(not SUITE.exists(), reason="tools/long/tofu_suite.sh builds it"),
]


def default_host() -> str:
    """Return how OpenTofu's names of providers begin, so that it takes the suite's own."""
    told = subprocess.check_output(
        [TOFU, "providers"], cwd=Path(__file__).with_name("server"), text=True
    )
    return told.partition("provider[")[2].partition("/")[0]


def test_acceptance(tmp_path: Path) -> None:
    with simulated_cloud(tmp_path / "data", "--set", "identity.password_cost_log2=4") as cloud:
        user = User(cloud.folder.root)
        size = {"vcpus": 1, "ram": 512, "disk": 10, "OS-FLV-EXT-DATA:ephemeral": 10}
        user.ask("POST", f"{NOVA}/flavors", {"flavor": {"id": "99", "name": "m1.acctest", **size}})
        told = os.environ | cloud.credentials()
        told |= {
            "TF_ACC": "1",
            "TF_ACC_TERRAFORM_PATH": str(TOFU),
            "TF_ACC_PROVIDER_HOST": default_host(),
            "TF_ACC_PROVIDER_NAMESPACE": "hashicorp",
            "CHECKPOINT_DISABLE": "1",
            "OS_IMAGE_NAME": FIRST_IMAGE,
            "OS_IMAGE_ID": user.named(f"{GLANCE}/images?status=active", FIRST_IMAGE)["id"],
            "OS_FLAVOR_ID": "99",
            "OS_NETWORK_ID": user.named(f"{NEUTRON}/ports", FIRST_PORT)["network_id"],
            "OS_POOL_NAME": PUBLIC,
            "OS_EXTGW_ID": user.named(f"{NEUTRON}/networks", PUBLIC)["id"],
            "OS_HYPERVISOR_HOSTNAME": "one",
        }
        people = json.loads(IdentityFolder(cloud.folder.root).clouds.read_text())["clouds"]
        command = SUITE, "-test.v", "-test.run", os.environ.get("ACCEPTANCE", "TestAccCompute")
        report, codes = tmp_path / "report", set()
        for person in people.values():  # each test is for an administrator or for a member
            login = {
                f"OS_{name.upper()}": person["auth"][name] for name in ("username", "password")
            }
            with report.open("a") as file:
                codes.add(subprocess.call(command, cwd=tmp_path, env=told | login, stdout=file))
        assert codes == {0}, report.read_text()[-20_000:]
        assert "--- PASS" in report.read_text()
