"""`atoll control restore --at` on a lone node with real guests, following its report's advice."""

import re
import shlex
import time
from pathlib import Path

import pytest

from atoll.times import format_time
from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, Client, end, is_over, process_of
from tests.compute.real_user import BOOT, NOVA, PATIENCE_S, User, until

pytestmark = [pytest.mark.long, pytest.mark.sandbox]


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path):
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, "--set", "database.copy_interval_s=0.5")
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


def test_guests_and_data_survive_a_restore(cloud: RunningCloud) -> None:
    def statuses():
        return {
            one["name"]: one["status"] for one in user.ask("GET", f"{volumes}/detail")["volumes"]
        }

    def create_volume(name):
        id_ = user.ask("POST", volumes, {"volume": {"size": 1, "name": name}})["volume"]["id"]
        until(lambda: statuses()[name] == "available")
        return id_

    def follow(advice):
        (command,) = re.findall(rf"{advice}.*: openstack (.*)", report)
        Client(cloud).run(*shlex.split(command))

    user = User(cloud.folder.root)
    volumes, web = f"{user.cinder}/volumes", user.create()
    deleted, boot = create_volume("deleted"), user.inside(BOOT)
    time.sleep(2)  # for a copy
    at = format_time(time.time() + 1)
    time.sleep(1)
    user.ask("DELETE", f"{volumes}/{deleted}")
    created, late = create_volume("created"), user.create("late")
    late_boot, guest = user.inside(BOOT, "late"), process_of(cloud, late)
    assert late_boot != boot

    done = cloud.atoll("control", "restore", "--at", at, patience_s=PATIENCE_S)
    report = done.stdout
    assert done.returncode == 0, done.stderr
    assert all(id_ in report for id_ in (deleted, created, late)), report
    assert web not in report
    assert statuses() == {"deleted": "error", "": "in-use"}
    until(lambda: late in cloud.atoll("compute", "drift").stdout)
    assert not is_over(guest)
    assert user.inside(BOOT) == boot

    assert cloud.atoll("compute", "mend", "--end-unknown").returncode == 0
    until(lambda: is_over(guest))
    for advice in ("is now in error", "detach it", "adopt it"):
        follow(advice)
    until(lambda: statuses() == {"": "available", "NAME": "available"})
    for volume in user.ask("GET", volumes)["volumes"]:
        body = {"volumeAttachment": {"volumeId": volume["id"]}}
        user.ask("POST", f"{NOVA}/servers/{web}/os-volume_attachments", body)
    until(lambda: set(statuses().values()) == {"in-use"}, 60)

    assert cloud.atoll("control", "restore", patience_s=PATIENCE_S).returncode == 0
    assert statuses() == {"": "in-use", "NAME": "in-use"}, "without --at nothing is lost"
    assert user.inside(BOOT) == boot
