"""The API tests of neutron-tempest-plugin, for the extensions that the cloud lists.

TEMPEST=test_qos pytest -m long tests/net/test_neutron_plugin.py    runs some
"""

import subprocess
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end
from tests.compute.real_user import NEUTRON, User
from tests.tempest import plugins
from tests.tempest.rig import QUICK_LOGINS, configuration, run

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

ALONE = "test_blank_update_clears_association"
"""This expected failure leaves a floating IP on a port that later tests of its class need."""


def prepare(user: User) -> None:
    """Set up what the plug-in expects of a deployment: a range of VNIs and a quota of routers."""
    vnis = {"network_type": "vxlan", "minimum": 1, "maximum": 1000}
    user.ask("POST", f"{NEUTRON}/network_segment_ranges", {"network_segment_range": vnis})
    (limit,) = user.ask("GET", "/v3/registered_limits?resource_name=router")["registered_limits"]
    changes = {"registered_limit": {"default_limit": 100}}
    user.ask("PATCH", f"/v3/registered_limits/{limit['id']}", changes)


def test_api(tmp_path: Path) -> None:
    programs, cloud = plugins.programs_of("neutron"), RunningCloud(tmp_path / "data")
    subprocess.run(["ip", "link", "add", "uplink", "up", "type", "veth"], check=True)
    cloud.start(*FLAGS, *QUICK_LOGINS, "--set", 'net.physical_networks=["physnet1:uplink"]')
    try:
        prepare(User(cloud.folder.root))
        settings = configuration(cloud, tmp_path)
        settings["service_available"]["neutron"] = True
        settings["enforce_scope"] = {"neutron": True}
        settings["neutron_plugin_options"] = {
            "available_type_drivers": "vxlan,vlan,flat",
            "agent_availability_zone": "nova",
            "provider_vlans": "physnet1",
            "max_mtu": 9000,
        }
        package = "neutron_tempest_plugin.api"
        outcomes = []
        for name, pattern in (("most", f"^(?!.*{ALONE})"), ("alone", ALONE)):
            (folder := tmp_path / name).mkdir()
            outcomes += run(folder, settings, package, wanted=pattern, workers=2, programs=programs)
    finally:
        end(cloud)
    plugins.check(outcomes, Path(__file__).with_name("neutron_plugin.toml"))
    assert cloud.surprises() == []
