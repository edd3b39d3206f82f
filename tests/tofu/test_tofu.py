"""OpenTofu makes, changes, imports and destroys what each folder here describes.

A configuration has a variable `step`, 1 and then 2, and an output `imports`: address → id.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end

HERE = Path(__file__).parent
TOOLS = HERE.parents[1] / "build" / "tofu"
PROVIDER = "terraform-provider-openstack/openstack"

pytestmark = [
    pytest.mark.long,
    pytest.mark.sandbox,
    pytest.mark.skipif(not TOOLS.exists(), reason="OpenTofu is not installed"),
]


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS)
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


class Tofu:
    """A copy of a configuration, with a state of its own."""

    def __init__(self, name: str, folder: Path, cloud: RunningCloud) -> None:
        self.folder = shutil.copytree(HERE / name, folder)
        settings = folder / "tofu.rc"
        settings.write_text(
            f'provider_installation {{ dev_overrides {{ "{PROVIDER}" = "{TOOLS}/bin" }} }}'
        )
        self._environment = os.environ | cloud.credentials() | {"TF_CLI_CONFIG_FILE": str(settings)}

    def run(self, *words: str) -> str:
        command = (TOOLS / "opentofu" / "bin" / "tofu", words[0], "-no-color", *words[1:])
        done = subprocess.run(
            command,
            cwd=self.folder,
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=900,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def plan(self, step: int) -> dict[str, Any]:
        """Return what would change, by address."""
        self.run("plan", f"-var=step={step}", "-out=plan")
        changes = json.loads(self.run("show", "-json", "plan"))["resource_changes"]
        return {
            one["address"]: one["change"]
            for one in changes
            if one["change"]["actions"] != ["no-op"]
        }


@pytest.mark.parametrize("name", sorted(path.parent.name for path in HERE.glob("*/main.tf")))
def test_nothing_is_left_to_do(cloud: RunningCloud, tmp_path: Path, name: str) -> None:
    made, imported = (Tofu(name, tmp_path / one, cloud) for one in ("made", "imported"))
    for step in (1, 2):
        replaced = [address for address, one in made.plan(step).items() if len(one["actions"]) > 1]
        assert replaced == []
        made.run("apply", "plan")
        assert made.plan(step) == {}
    ids = json.loads(made.run("output", "-json", "imports"))
    blocks = {"import": [{"to": address, "id": id_} for address, id_ in ids.items()]}
    (imported.folder / "imports.tf.json").write_text(json.dumps(blocks))
    planned = imported.plan(2)
    assert [one for one in ids.keys() & planned.keys() if "create" in planned[one]["actions"]] == []
    made.run("destroy", "-auto-approve", "-var=step=2")
