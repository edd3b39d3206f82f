"""OpenStack's own tests of the Block Storage API, `tempest.api.volume`, on both back ends.

TEMPEST=test_qos pytest -m long tests/volume/test_volume_tempest.py    runs some of them
SERVERS=1 adds those that boot a server, which is slow without KVM.
"""

import os
import re
import subprocess
from configparser import ConfigParser
from pathlib import Path
from typing import Any

import pytest

from tests.tempest.rig import record_totals
from tests.volume.volume_cloud import CLIENTS, VolumeCloud, volume_cloud

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

DEADLINE_S = 1700
HAS_SERVERS = bool(os.environ.get("SERVERS"))
SKIPPED = {
    "compute service is not available": "it needs SERVERS=1",
    "Nova is not available": "it needs SERVERS=1",
    "Attached encrypted volume extend is disabled": "tempest needs Barbican for it",
}
"""What tempest says of tests that it skips → why that is so."""


def configuration(cloud: VolumeCloud, folder: Path) -> dict[str, dict[str, Any]]:
    variables = cloud.credentials()
    features = ("multi_backend", "manage_volume", "manage_snapshot", "extend_attached_volume")
    return {
        "DEFAULT": {"log_file": folder / "tempest.log"},
        "oslo_concurrency": {"lock_path": folder},
        "auth": {
            "admin_username": "admin",
            "admin_password": variables["OS_PASSWORD"],
            "admin_project_name": "admin",
            "admin_domain_name": "Default",
        },
        "identity": {"uri_v3": variables["OS_AUTH_URL"], "region": variables["OS_REGION_NAME"]},
        "service_available": {"nova": HAS_SERVERS},
        "validation": {"run_validation": False},
        "network-feature-enabled": {"ipv6": False},
        "enforce_scope": {"cinder": True},
        "compute": {"image_ref": cloud.first_image(), "flavor_ref": "42"},
        "compute-feature-enabled": {"volume_multiattach": True},
        "image": {"container_formats": "bare"},
        "volume": {
            "max_microversion": "3.71",
            "build_timeout": 120,
            "backend_names": "store,files",
            "storage_protocol": "nbd",
            "vendor_name": "Atoll",
            "manage_volume_ref": "source-name,%s",
            "manage_snapshot_ref": "source-name,%s",
        },
        "volume-feature-enabled": dict.fromkeys(features, True),
    }


def test_tempest(tmp_path: Path) -> None:
    (top,) = CLIENTS.resolve().glob("tempest/lib/*/site-packages")
    stestr = (CLIENTS / "tempest/bin/stestr", "-t", top / "tempest/api/volume", "--top-dir", top)
    with (
        volume_cloud(tmp_path / "data", "network", "compute") as cloud,
        (tmp_path / "report").open("w") as out,
    ):
        parser = ConfigParser(interpolation=None)
        parser.read_dict(configuration(cloud, tmp_path))
        with (tmp_path / "tempest.conf").open("w") as file:
            parser.write(file)
        subprocess.run(
            [*stestr, "run", "--serial", os.environ.get("TEMPEST", "tempest")],
            cwd=tmp_path,
            env={**os.environ, "TEMPEST_CONFIG_DIR": str(tmp_path)},
            stdout=out,
            stderr=out,
            timeout=DEADLINE_S,
            check=False,
        )
    report = (tmp_path / "report").read_text()
    assert re.search(r"Passed: [1-9].*Failed: 0\n", report, re.DOTALL), report[-20_000:]
    reasons = re.findall(r"SKIPPED: (.*)", report)
    record_totals(passed=int(re.findall(r"Passed: (\d+)", report)[0]), skipped=len(reasons))
    assert [one for one in reasons if not any(known in one for known in SKIPPED)] == []
