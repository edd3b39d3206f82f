"""OpenStack's own tests of the Networking API (tempest), all of them.

TEMPEST=test_routers pytest -m long tests/net/test_tempest_network.py    runs some
"""

import os
import re
import sys
from pathlib import Path

import pytest

sys.path += [str(Path(__file__).parents[1] / name) for name in ("cloud", "compute")]

from real_cloud import FLAGS, end
from running_cloud import RunningCloud
from test_tempest_smoke import configuration, run_smoke

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

SKIPPED = {
    "dvr extension not enabled": "a router is on one host, not distributed",
    "DVR extension not enabled": "the same",
    "metering extension not enabled": "there are no metering labels",
    "At least one DHCP agent is required": "the one agent of each host serves its own guests",
}
"""What tempest says of tests that it skips → why that is so."""


def test_the_whole_api(tmp_path: Path) -> None:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, "--set", "identity.guesses_per_minute_max=100000")
    try:
        told = configuration(cloud, tmp_path)
        told["network-feature-enabled"] |= dict.fromkeys(
            ("ipv6", "ipv6_subnet_attributes", "port_security"), True
        )
        report = run_smoke(
            tmp_path, told, rf"tempest\.api\.network\..*({os.environ.get('TEMPEST', '')})"
        )
    finally:
        end(cloud)
    (tmp_path / "report.txt").write_text(report)
    assert re.search(r"Failed: 0\n", report), report[-20_000:]
    reasons = re.findall(r"SKIPPED: (.*)", report)
    assert [one for one in reasons if not any(known in one for known in SKIPPED)] == []
    assert cloud.surprises() == []
