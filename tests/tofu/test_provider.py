"""The acceptance tests of Terraform's provider: networks for real, servers on a simulated host.

ACCEPTANCE=V2Flavor pytest -m long tests/tofu/test_provider.py    runs some of them
"""

import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from pathlib import Path
from urllib.parse import urlencode

import pytest

from compute.defaults.names import FIRST_IMAGE
from identity.roster.folder import IdentityFolder
from net.defaults.names import PUBLIC
from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import CLIENTS, FLAGS, end
from tests.compute.real_user import GLANCE, NEUTRON, NOVA, User
from tests.compute.simulated_hosts import simulated_cloud
from tests.tempest.rig import QUICK_LOGINS, record_totals

TOOLS = Path(__file__).parents[2] / "build" / "tofu"
TOFU = TOOLS / "opentofu" / "bin" / "tofu"
SUITE = TOOLS / "bin" / "provider.test"
SIDE_BY_SIDE = 6
HOST = "devstack"
LB_FLAVOR = "lb.acctest"
pytestmark = [
    pytest.mark.long,
    pytest.mark.sandbox(deadline_s=3 * 3600),
    pytest.mark.skipif(not SUITE.exists(), reason="the provider's suite is not installed"),
]

LEFT_OUT = {
    "Images": "they download their images from the internet",
    "BGP|VPN|Taas": "there is no such service",
    "Portforwarding": "under test, the provider panics as it sets an attribute that it lacks",
    "Segment": "they ask for Geneve, and one for a subnet on a segment; neither is there",
}
"""Names of tests that are not run → why."""
SKIPPED = {
    "GH-A|Secret creation attempt": "the provider's authors have switched the test off",
    "transparent-vlan": "networks do not carry guests' own VLAN tags; trunks do",
}
"""What tests say that skip themselves → why that is so."""
BY_ID = "online_resize"
"""This test gives the id of its image as the name, so the image is renamed for it."""
FOR_ADMINISTRATORS = "requires the admin user"


def default_host() -> str:
    """Return how OpenTofu's names of providers begin, so that it takes the suite's own."""
    told = subprocess.check_output(
        [TOFU, "providers"], cwd=Path(__file__).with_name("server"), text=True
    )
    return told.partition("provider[")[2].partition("/")[0]


def chosen(subject: str) -> list[str]:
    """Return the names of the tests to run."""
    names = subprocess.check_output([SUITE, "-test.list", f"^TestAcc.*({subject})"], text=True)
    wanted, left_out = os.environ.get("ACCEPTANCE", ""), "|".join(LEFT_OUT)
    return [one for one in names.split() if re.search(wanted, one) and not re.search(left_out, one)]


def furnish(admin: User) -> None:
    """Give a cloud what the tests expect of DevStack."""
    for id_, name, disk in (("99", "m1.acctest", 10), ("98", "m1.resize", 11)):
        size = {"vcpus": 1, "ram": 512, "disk": disk, "OS-FLV-EXT-DATA:ephemeral": 10}
        admin.ask("POST", f"{NOVA}/flavors", {"flavor": {"id": id_, "name": name, **size}})
    admin.ask("POST", f"{admin.cinder}/types", {"volume_type": {"name": "lvmdriver-1"}})
    public, subnets = admin.named(f"{NEUTRON}/networks", PUBLIC), f"{NEUTRON}/subnets"
    admin.ask("PUT", f"{subnets}/{public['subnets'][0]}", {"subnet": {"name": "public-subnet"}})
    second = {"cidr": "2001:db8::/64", "ip_version": 6, "enable_dhcp": False}
    admin.ask("POST", subnets, {"subnet": {"network_id": public["id"], **second}})
    nova = {"service_id": admin.named("/v3/services", "nova")["id"], "interface": "public"}
    (first,) = admin.ask("GET", f"/v3/endpoints?{urlencode(nova)}")["endpoints"]
    admin.ask("POST", "/v3/regions", {"region": {"id": "RegionOne"}})
    again = {**nova, "url": first["url"], "region_id": "RegionOne"}
    admin.ask("POST", "/v3/endpoints", {"endpoint": again})


def offer_flavor(admin: User) -> None:
    """Make the flavor of load balancers that the tests look for."""
    octavia = "/load-balancer/v2/lbaas"
    profile = {"name": LB_FLAVOR, "provider_name": "amphora", "flavor_data": "{}"}
    made = admin.ask("POST", f"{octavia}/flavorprofiles", {"flavorprofile": profile})
    flavor = {"name": LB_FLAVOR, "flavor_profile_id": made["flavorprofile"]["id"]}
    admin.ask("POST", f"{octavia}/flavors", {"flavor": flavor})


class Acceptance:
    """Runs the tests against a cloud."""

    def __init__(self, cloud: RunningCloud, folder: Path) -> None:
        self._data, self._folder = cloud.folder.root, folder
        people = json.loads(IdentityFolder(self._data).clouds.read_text())["clouds"].values()
        self._passwords = {one["auth"]["username"]: one["auth"]["password"] for one in people}
        admin = User(self._data)
        furnish(admin)
        self._environment = os.environ | cloud.credentials()
        self._environment |= {
            "TF_ACC": "1",
            "TF_ACC_TERRAFORM_PATH": str(TOFU),
            "TF_ACC_PROVIDER_HOST": default_host(),
            "TF_ACC_PROVIDER_NAMESPACE": "hashicorp",
            "TF_CLI_CONFIG_FILE": os.devnull,
            "CHECKPOINT_DISABLE": "1",
            "GOGC": "800",  # OpenTofu starts thousands of times
            "GOMAXPROCS": "1",
            "OS_IMAGE_NAME": FIRST_IMAGE,
            "OS_IMAGE_ID": admin.named(f"{GLANCE}/images?status=active", FIRST_IMAGE)["id"],
            "OS_FLAVOR_ID": "99",
            "OS_FLAVOR_NAME": "m1.acctest",
            "OS_POOL_NAME": PUBLIC,
            "OS_EXTGW_ID": admin.named(f"{NEUTRON}/networks", PUBLIC)["id"],
            "OS_HYPERVISOR_HOSTNAME": HOST,
            "OS_FW_ENVIRONMENT": "1",
            "OS_ONLINE_RESIZE": "1",
            "OS_LB_ENVIRONMENT": "1",
            "OS_LB_FLAVOR_NAME": LB_FLAVOR,
        }

    def check(self, names: list[str]) -> None:
        """Run tests: members' side by side, then administrators', who see all, one by one."""
        alone = [name for name in names if "Keypair" in name]  # these belong to the one user
        waiting = iter([name for name in names if name not in alone])

        def lane(number: int) -> list[tuple[str, str]]:
            project = self._project(f"lane-{number}")
            return [
                (name, self._run(name, "demo", project))
                for name in chain(() if number else alone, waiting)
            ]

        with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
            reports = dict(chain(*pool.map(lane, range(SIDE_BY_SIDE))))
        project = self._project("administrators")
        for name in names:
            if FOR_ADMINISTRATORS in reports[name]:
                reports[name] = self._run(name, "admin", project)
        fine = rf"(--- PASS|({'|'.join(SKIPPED)}).*\n--- SKIP): "
        failed = [
            told[-2000:] for name, told in reports.items() if not re.search(fine + name, told)
        ]
        assert not failed, "\n".join(failed)
        passed = sum(f"--- PASS: {name}" in report for name, report in reports.items())
        record_totals(passed=passed, skipped=len(reports) - passed)

    def _project(self, name: str) -> dict[str, str]:
        """Make a project with a network, since tests find things by name; return its variables."""
        admin = User(self._data)
        project = admin.ask("POST", "/v3/projects", {"project": {"name": name}})["project"]["id"]
        for user, role in (("demo", "member"), ("admin", "admin")):
            who, what = admin.named("/v3/users", user), admin.named("/v3/roles", role)
            admin.ask("PUT", f"/v3/projects/{project}/users/{who['id']}/roles/{what['id']}")

        def make(kind: str, **facts: object) -> str:
            asked = {kind: {"name": name, "project_id": project, **facts}}
            return admin.ask("POST", f"{NEUTRON}/{kind}s", asked)[kind]["id"]

        network = make("network")
        subnet = make("subnet", network_id=network, ip_version=4, cidr="10.0.0.0/24")
        outside = {"network_id": self._environment["OS_EXTGW_ID"]}
        router = make("router", external_gateway_info=outside)
        admin.ask("PUT", f"{NEUTRON}/routers/{router}/add_router_interface", {"subnet_id": subnet})
        return {"OS_PROJECT_NAME": name, "OS_NETWORK_ID": network}

    def _run(self, name: str, user: str, project: dict[str, str]) -> str:
        login = {"OS_USERNAME": user, "OS_PASSWORD": self._passwords[user], **project}
        # These two use a provider that an earlier test has configured.
        earlier = "|ComputeV2AvailabilityZones" if "portsecgroup" in name.lower() else ""
        report = self._folder / f"{name}.txt"
        with report.open("w") as file:
            subprocess.call(
                (SUITE, "-test.v", "-test.timeout", "20m", "-test.run", f"^{name}${earlier}"),
                cwd=self._folder,
                env=self._environment | login,
                stdout=file,
                stderr=file,
            )
        return report.read_text()


@pytest.mark.parametrize("is_by_id", [False, True])
def test_servers_and_volumes(
    tmp_path: Path, is_by_id: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SIMULATED_HOSTS", HOST)
    with simulated_cloud(tmp_path / "data", *QUICK_LOGINS) as cloud:
        names = [one for one in chosen("Compute|Block[sS]torage") if (BY_ID in one) == is_by_id]
        suite, admin = Acceptance(cloud, tmp_path), User(cloud.folder.root)
        if is_by_id:
            id_ = admin.named(f"{GLANCE}/images?status=active", FIRST_IMAGE)["id"]
            renaming = (CLIENTS / "openstack", "image", "set", "--name", id_, id_)
            subprocess.check_call(renaming, env=os.environ | cloud.credentials())
        suite.check(names)


def test_networks_and_load_balancers(tmp_path: Path) -> None:
    cloud = RunningCloud(tmp_path / "data")
    try:
        cloud.start(*FLAGS, *QUICK_LOGINS)
        offer_flavor(User(cloud.folder.root))
        Acceptance(cloud, tmp_path).check(chosen("Networking|FW|LB|LoadBalancer"))
    finally:
        end(cloud)
    assert cloud.surprises() == []
