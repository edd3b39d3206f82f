"""The API tests of octavia-tempest-plugin, with a real agent and HAProxy.

TEMPEST=test_l7rule pytest -m long tests/net/test_octavia_plugin.py    runs some
"""

from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end
from tests.tempest import plugins
from tests.tempest.rig import QUICK_LOGINS, configuration, run

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=3600)]

PACKAGE = "octavia_tempest_plugin.tests.api"
PROVIDER = "HAProxy in the namespace of the router"
SETTINGS = {
    "provider": "haproxy",  # with the name `amphora`, the tests look for virtual machines
    "enabled_provider_drivers": ",".join(
        f"{name}:{PROVIDER}" for name in ("amphora", "octavia", "haproxy")
    ),
    "expected_flavor_capability": "threads:threads of HAProxy",
    "expected_availability_zone_capability": "compute_zone:the availability zone of the hosts",
    "availability_zone": "nova",
    "availability_zone2": "second",
    "availability_zone3": "third",
    "RBAC_test_type": "keystone_default_roles",
    "log_user_roles": False,
    **dict.fromkeys(("check_interval", "build_interval", "lb_build_interval"), 0.2),
    **dict.fromkeys(("check_timeout", "build_timeout", "lb_build_timeout"), 60),
}


def test_api(tmp_path: Path) -> None:
    programs, cloud = plugins.programs_of("octavia"), RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, *QUICK_LOGINS)
    try:
        settings = configuration(cloud, tmp_path)
        settings["auth"]["tempest_roles"] = ""  # or its readers would be members too
        settings["service_available"]["neutron"] = True
        settings["load_balancer"] = {"region": settings["identity"]["region"], **SETTINGS}
        # With IPv6 enabled all VIPs are IPv6, also those of UDP pools with IPv4 members.
        outcomes = []
        for version, pattern in (("ipv4", "^(?!.*ipv6)"), ("ipv6", "ipv6")):
            settings["load_balancer"]["test_with_ipv6"] = version == "ipv6"
            (folder := tmp_path / version).mkdir()
            outcomes += run(folder, settings, PACKAGE, wanted=pattern, workers=6, programs=programs)
    finally:
        end(cloud)
    plugins.check(outcomes, Path(__file__).with_name("octavia_plugin.toml"))
    assert cloud.surprises() == []
