"""OpenStack's own tests of the Images API: `tempest.api.image`, against three stores."""

import re
from configparser import ConfigParser
from pathlib import Path

import pytest

from tests.image.disk_images import DISK, converted
from tests.image.image_cloud import CLIENTS, image_cloud
from tests.image.web_server import WebServer
from tests.tempest.rig import record_totals

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

LEFT_OUT = {
    "HashCalculationRemoteDeletionTest": "it looks for a route to the internet",
}
"""Tests that are not run → why."""
SKIPPED = {
    "No image_remote service": "one control process answers",
    "show_multiple_locations": "the older way to set locations takes a client's word for hashes",
    "do_secure_hash is enabled": "a location is always hashed",
    "2030527": "tempest itself has switched it off",
    "Nova is not available": "tests/compute/test_tempest_images.py runs these",
}
"""What tempest says of tests that it skips → why that is so."""


def test_tempest(tmp_path: Path, web: WebServer, monkeypatch: pytest.MonkeyPatch) -> None:
    # Some of its tests expect stores in the order of their names, others in that of their weights.
    folder = f'folder={{kind="file", folder="{tmp_path}/folder", weight=1}}'
    stores = f'image.stores={{{folder}, web={{kind="http"}}}}'
    guesses = "identity.guesses_per_minute_max=100000"
    with image_cloud(tmp_path / "data", stores, guesses, **web.rules) as cloud:
        told, parser = cloud.credentials(), ConfigParser(interpolation=None)
        parser.read_dict(
            {
                "DEFAULT": {"log_file": tmp_path / "tempest.log"},
                "oslo_concurrency": {"lock_path": tmp_path},
                "auth": {
                    "admin_username": "admin",
                    "admin_password": told["OS_PASSWORD"],
                    "admin_project_name": "admin",
                    "admin_domain_name": "Default",
                },
                "identity": {"uri_v3": told["OS_AUTH_URL"], "region": told["OS_REGION_NAME"]},
                "service_available": dict.fromkeys(("nova", "neutron", "cinder"), False),
                "enforce_scope": {"glance": True},
                "image": {
                    "http_image": web.put("raw", DISK),
                    "http_qcow2_image": web.put("qcow2", converted("qcow2")),
                    # Its listings upload noise as the first six, so these have no header.
                    "disk_formats": "raw,ami,ari,aki,ploop,raw,qcow2,iso",
                    "image_caching_enabled": True,
                    "build_timeout": 60,
                },
                "image-feature-enabled": {
                    "http_store_enabled": True,
                    "store_weight_enabled": True,
                    "image_format_enforcement": False,
                },
            }
        )
        with (tmp_path / "tempest.conf").open("w") as file:
            parser.write(file)
        (top,) = CLIENTS.glob("tempest/lib/*/site-packages")
        monkeypatch.chdir(tmp_path)
        report = cloud.run(
            *(CLIENTS / "tempest/bin/stestr", "-t", top / "tempest/api/image", "--top-dir", top),
            *("run", "--serial", "--exclude-regex", "|".join(LEFT_OUT)),
            TEMPEST_CONFIG_DIR=str(tmp_path),
        )
    passed = int(re.findall(r"Passed: (\d+)", report)[0])
    assert passed >= 81, report
    reasons = re.findall(r"SKIPPED: (.*)", report)
    record_totals(passed=passed, skipped=len(reasons))
    assert [one for one in reasons if not any(known in one for known in SKIPPED)] == []
