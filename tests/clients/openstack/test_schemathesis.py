"""Whatever the OpenAPI document allows, and what it does not: no request is more than refused."""

import subprocess
from pathlib import Path

import pytest

from tests.clients.openstack.test_openstack_clients import token_for
from tests.cloud.running_cloud import RunningCloud

pytestmark = [pytest.mark.long, pytest.mark.slow]

ROOT = Path(__file__).parents[3]
PROGRAM = ROOT / ".venv-clients" / "schemathesis" / "bin" / "st"
EXAMPLES = 2
"""Of each operation; there are about 200."""


def test_no_request_surprises_identity(cloud: RunningCloud, tmp_path: Path) -> None:
    known = cloud.credentials()
    token = token_for(cloud, {"system": {"all": True}}).headers["X-Subject-Token"]
    done = subprocess.run(
        [
            *(PROGRAM, "run", ROOT / "docs/reference/api" / "identity.json"),
            *("--url", known["OS_AUTH_URL"].removesuffix("/v3")),
            *("--header", f"X-Auth-Token: {token}"),
            *("--exclude-operation-id", "revoke_token"),  # or the rest would be 401
            *("--checks", "not_a_server_error", "--phases", "fuzzing", "--no-shrink"),
            *("--max-examples", str(EXAMPLES), "--seed", "1", "--warnings", "off"),
        ],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-2000:]
