"""Runs OpenStack's own tests (tempest) against a cloud, and judges what came of them.

tests/tempest/plugins.py does the same for its plug-ins. TEMPEST=PATTERN narrows any run to
the tests whose names match. Outcomes appear in `report.jsonl` of the run's folder as they come.
"""

import json
import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Collection
from configparser import ConfigParser
from pathlib import Path
from typing import Any

from compute.api.versions import MICROVERSIONS
from compute.defaults.names import FIRST_IMAGE
from net.defaults.names import PUBLIC
from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import CLIENTS
from tests.compute.real_user import GLANCE, NEUTRON, User
from volume.api.versions import MICROVERSIONS as OF_VOLUMES

Configuration = dict[str, dict[str, Any]]

PROGRAMS = CLIENTS.parents[1] / "tempest" / "bin"
TOTALS = Path(__file__).parents[2] / "build" / "tempest.jsonl"
"""One line for each run, for the manual's compatibility table."""
QUICK_LOGINS = (
    *("--set", "identity.guesses_per_minute_max=100000"),
    *("--set", "identity.password_cost_log2=4"),
)
"""Flags for the cloud: each class of tests makes users of its own."""
FEATURES = """resize shelve_migrate live_migrate_back_and_forth block_migration_for_live_migration
    volume_backed_live_migration vnc_console stable_rescue personality config_drive metadata_service
    volume_multiattach hostname_fqdn_sanitization"""


def identity_configuration(cloud: RunningCloud, folder: Path) -> Configuration:
    """Return the sections that even a cloud without servers needs."""
    variables = cloud.credentials()
    return {
        "DEFAULT": {"log_file": folder / "tempest.log"},
        "oslo_concurrency": {"lock_path": folder},
        "auth": {
            "admin_username": "admin",
            "admin_password": variables["OS_PASSWORD"],
            "admin_project_name": "admin",
            "admin_domain_name": "Default",
            "tempest_roles": "member",
        },
        "identity": {"uri_v3": variables["OS_AUTH_URL"], "region": variables["OS_REGION_NAME"]},
        "service-clients": {"http_timeout": 300},
    }


def configuration(cloud: RunningCloud, folder: Path) -> Configuration:
    """Return what tempest has to know of a new cloud."""
    user = User(cloud.folder.root)
    image = user.named(f"{GLANCE}/images?status=active", FIRST_IMAGE)["id"]
    network = user.named(f"{NEUTRON}/networks", PUBLIC)["id"]
    extensions = user.ask("GET", f"{NEUTRON}/extensions")["extensions"]
    return {
        **identity_configuration(cloud, folder),
        "service_available": {"swift": True, "horizon": False},
        "compute": {
            "image_ref": image,
            "image_ref_alt": image,
            "flavor_ref": "42",
            "flavor_ref_alt": "1",
            "max_microversion": MICROVERSIONS.highest,
            "build_interval": 0.5,
        },
        "compute-feature-enabled": {
            **dict.fromkeys(FEATURES.split(), True),
            "attach_encrypted_volume": False,
            "scheduler_enabled_filters": "all",
            "ide_bus": False,
            "dhcp_domain": "",
        },
        "validation": {
            "run_validation": True,
            "image_ssh_user": "root",
            "image_alt_ssh_user": "root",
            "connect_timeout": 120,
            "ping_timeout": 240,
        },
        "network": {"public_network_id": network, "floating_network_name": PUBLIC},
        "network-feature-enabled": {
            **dict.fromkeys(("ipv6", "ipv6_subnet_attributes", "port_security"), True),
            "api_extensions": ",".join(one["alias"] for one in extensions),
        },
        "volume": {"build_interval": 0.5, "max_microversion": OF_VOLUMES.highest},
    }


def run(
    folder: Path,
    settings: Configuration,
    *packages: str,
    wanted: str = "",
    left_out: Collection[str] = (),
    workers: int = 1,
    programs: Path = PROGRAMS,
) -> list[dict[str, Any]]:
    """Return the outcome of each test. The sandbox sets the deadline."""
    report, driver = folder / "report.jsonl", Path(__file__).with_name("driver.py")
    narrowed = f"^(?=.*(?:{wanted}))(?=.*(?:{os.environ.get('TEMPEST', '')}))"
    words = (report, str(workers), narrowed, "|".join(left_out) or "^$", *packages)
    report.touch()
    command = (programs / "python", "-P", driver, *words)
    subprocess.run(command, cwd=folder, env=_prepare(folder, settings, programs), check=True)
    return [json.loads(line) for line in report.read_text().splitlines()]


def record_totals(**totals: int) -> None:
    """Add the current test's counts of outcomes to `TOTALS`."""
    with TOTALS.open("a") as file:
        print(json.dumps({"test": os.environ["PYTEST_CURRENT_TEST"], **totals}), file=file)


def judge(outcomes: list[dict[str, Any]], skipped: Collection[str]) -> None:
    """See that no test failed, and that each skip's reason has one of these phrases."""
    totals = Counter(one["outcome"] for one in outcomes)
    record_totals(**totals)
    failed = [f"{one['test']}\n{one['text']}" for one in outcomes if one["outcome"] == "failed"]
    assert not failed, "\n".join(failed)
    reasons = {one["text"].lower() for one in outcomes if one["outcome"] == "skipped"}
    unknown = [one for one in reasons if not any(part.lower() in one for part in skipped)]
    assert not unknown, unknown
    assert any(one["outcome"] == "passed" for one in outcomes)


def _prepare(folder: Path, settings: Configuration, programs: Path) -> dict[str, str]:
    """Write tempest's configuration; return its environment."""
    parser = ConfigParser(interpolation=None)
    parser.optionxform = str  # some options have capitals
    parser.read_dict(settings)
    with (folder / "tempest.conf").open("w") as file:
        parser.write(file)
    (folder / "ping").symlink_to(str(shutil.which("busybox")))  # a machine may have no other
    path = os.pathsep.join((str(programs), os.environ["PATH"], str(folder)))
    return {**os.environ, "TEMPEST_CONFIG_DIR": str(folder), "PATH": path}
