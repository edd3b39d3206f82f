"""A playbook of openstack.cloud is idempotent, and `openstack project cleanup` undoes it."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import CLIENTS, FLAGS, end
from tests.compute.real_user import User

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

ANSIBLE = Path(__file__).parents[3] / "build" / "ansible-openstack" / "bin"
LISTS = (
    *("server", "server group", "volume", "volume snapshot", "image --private", "container"),
    *("loadbalancer", "floating ip", "router", "port", "subnet", "network --internal"),
    *("security group", "volume backup", "stack"),
)
TEMPLATE = """
heat_template_version: 2018-08-31
resources:
  network: {type: "OS::Neutron::Net"}
  volume: {type: "OS::Cinder::Volume", properties: {size: 1}}
"""


class Member:
    """Runs clients as a member of a new project."""

    def __init__(self, cloud: RunningCloud, folder: Path) -> None:
        admin, self._folder = User(cloud.folder.root), folder
        project = admin.ask("POST", "/v3/projects", {"project": {"name": "shop"}})["project"]
        account = {"name": "shop", "password": "a long password"}
        user = admin.ask("POST", "/v3/users", {"user": account})["user"]
        role = admin.named("/v3/roles", "member")
        admin.ask("PUT", f"/v3/projects/{project['id']}/users/{user['id']}/roles/{role['id']}")
        self._environment = {
            **os.environ,
            **cloud.credentials(),
            "OS_USERNAME": account["name"],
            "OS_PASSWORD": account["password"],
            "OS_PROJECT_NAME": project["name"],
            "HOME": str(folder),
            "LC_ALL": "C.UTF-8",
        }

    def run(self, *command: object) -> str:
        """Return the output of a command that must succeed."""
        result = subprocess.run(
            list(map(str, command)),
            env=self._environment,
            cwd=self._folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert result.returncode == 0, result.stdout
        return result.stdout

    def play(self) -> list[str]:
        """Run the playbook, and return the tasks that changed something."""
        (image := self._folder / "disk.raw").write_bytes(b"boots" * 1024)
        variables = f"image_file={image} ansible_python_interpreter={ANSIBLE / 'python'}"
        playbook = Path(__file__).with_name("playbook.yaml")
        output = self.run(ANSIBLE / "ansible-playbook", "-e", variables, playbook)
        tasks = output.split("\nTASK [")[1:]  # warnings within a task contain empty lines
        return [task.partition("]")[0] for task in tasks if "\nchanged: [" in task]

    def resources(self) -> dict[str, list[str]]:
        """Return the lines of each list that is not empty."""
        lists = {}
        for entry in LISTS:
            kind, dashes, flag = entry.partition(" --")
            words = *kind.split(), "list", *(dashes + flag).split(), "-f", "value"
            lists[kind] = self.run(CLIENTS / "openstack", *words).splitlines()
        return {kind: lines for kind, lines in lists.items() if lines}


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Member]:
    if not ANSIBLE.exists():
        pytest.skip("Ansible is not installed: run tools/long/ansible-openstack.sh")
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS)
    try:
        yield Member(cloud, tmp_path)
    finally:
        end(cloud)
    assert cloud.surprises() == []


def test_a_second_run_changes_nothing_and_cleanup_leaves_nothing(
    member: Member, tmp_path: Path
) -> None:
    assert len(member.play()) == 25
    changed = member.play()
    # Ansible's module for stacks reports a change on every run.
    (template := tmp_path / "stack.yaml").write_text(TEMPLATE)
    member.run(CLIENTS / "openstack", "stack", "create", "--wait", "-t", template, "extra")
    output = member.run(
        CLIENTS / "openstack", "project", "cleanup", "--auth-project", "--auto-approve"
    )
    left = member.resources()
    assert [line.split()[1] for line in left.pop("security group")] == ["default"], output
    assert (changed, left) == ([], {}), output
