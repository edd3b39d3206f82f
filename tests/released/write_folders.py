"""Writes the frozen data folders of the newest release.

It needs that build (tools/long/released.sh) and Debian's faketime. The folders are dated back, so
that their leases are over on any machine:

    export FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1
    faketime -f -730d .venv/bin/pytest tests/released/write_folders.py
"""

import json
import sqlite3
import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS
from tests.compute.real_user import GLANCE, NOVA, until
from tests.released import inventory, stored, stored_cluster, stored_formats

HERE = Path(__file__).parent
BUILD = HERE.parents[1] / "build" / "d155c9b8"
PROGRAM = [str(BUILD / ".venv" / "bin" / "atoll")]
# Under faketime 0.9.10, Python's own sleep fails with EINVAL.
SLEEP = "import select, time; time.sleep = lambda seconds: select.select([], [], [], seconds)"
exec(SLEEP)  # noqa: S102
REGISTRY = '''
"""Simulated hosts; once the file "stall" exists, no guest starts and no import is stored."""
import json
import trio
from tests.compute import simulated_hosts
from tests.compute.simulated_hosts import *

ROLES = {**ROLES, "control": "stalling:main"}

async def main(context):
    from compute.defaults import first_start
    from image.service.imports import _Import
    from tests.compute.simulated_driver import SimulatedDriver
    from tests.volume import simulated_driver as simulated

    disks = simulated.SimulatedDriver()
    hosts = [disks.on_another_host() for _ in HOSTS]
    simulated.SimulatedDriver.on_another_host = lambda self: hosts.pop()

    def stalling(name, function):
        async def call(*arguments, **options):
            if (context.data / "stall").exists():
                sizes = json.dumps(await disks.find())
                (context.data / "simulated-disks.json").write_text(sizes)
                with (context.data / "stalled").open("a") as stalled:
                    print(name, file=stalled)
                await trio.sleep_forever()
            return await function(*arguments, **options)
        return call

    first_start.first_image = lambda: context.data / "no.qcow2"
    SimulatedDriver.start = stalling("guest", SimulatedDriver.start)
    _Import._copy_to = stalling("import", _Import._copy_to)
    await simulated_hosts.main(context)
'''


def start_work(owner, server):
    """Start a server's saga, an import, and a stack that waits for a server."""
    properties = {"image": server["imageRef"], "flavor": server["flavorRef"]}
    resources = {
        "net": {"type": "OS::Neutron::Net"},
        "server": {
            "type": "OS::Nova::Server",
            "properties": {**properties, "networks": [{"network": "private"}]},
            "depends_on": "net",
        },
        "last": {"type": "OS::Heat::RandomString", "depends_on": "server"},
    }
    image_id = owner.new_image("imported", "stage")
    owner.ask("POST", f"{GLANCE}/images/{image_id}/import", {"method": {"name": "glance-direct"}})
    template = {"heat_template_version": "2018-08-31", "resources": resources}
    return {
        "image": image_id,
        "server": owner.post(f"{NOVA}/servers", "server", **server),
        "stack": owner.new_stack("half", template),
    }


@pytest.fixture(autouse=True)
def _only_the_release(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(SLEEP)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.chdir(BUILD)


def freeze(folder, facts):
    """Archive a folder without its logs, and without the devices' reserves of empty space."""

    def select(member):
        return None if member.name.endswith(("/reserve", ".stderr")) else member

    (folder / "facts.json").write_text(json.dumps(facts))
    with tarfile.open(HERE / BUILD.name / f"{folder.name}.tar.xz", "w:xz") as archive:
        archive.add(folder, folder.name, filter=select)


@pytest.mark.sandbox
def test_cluster(tmp_path):
    (folder := tmp_path / "cluster").mkdir()
    with stored_cluster.running(folder, *stored_cluster.SHAPE, program=PROGRAM) as clouds:
        facts = {"formats": stored_formats.fill(clouds[0]), **stored_cluster.fill(*clouds)}
    freeze(folder, facts)


@pytest.mark.sandbox
def test_sites(tmp_path):
    (folder := tmp_path / "sites").mkdir()
    with stored_formats.running_sites(folder, PROGRAM) as sites:
        facts = stored_formats.fill_sites(*sites)
    freeze(folder, facts)


@pytest.mark.sandbox
def test_half_done(tmp_path):
    """A cloud that is killed amid a saga, an import and a stack."""
    (tmp_path / "stalling.py").write_text(REGISTRY)
    data = tmp_path / "half_done"
    cloud = RunningCloud(data)
    cloud.program = PROGRAM
    try:
        store = ("--devices", "3", "--policy", "2", "--policy", "cold=ec:2+1")
        cloud.start(*FLAGS, *store, "--registry", "stalling")
        owner = inventory.Owner(cloud)
        private = owner.named("/network/v2.0/networks", "private")["id"]
        server = {"name": "kept", "flavorRef": "1", "imageRef": owner.new_image("small")}
        server["networks"] = [{"uuid": private}]
        facts = {"store": stored.store(cloud), "services": inventory.fill(owner, **server)}
        (stalled := data / "stalled").touch()
        stalled.chmod(0o666)  # the control process is not root
        (data / "stall").touch()
        facts["half_done"] = start_work(owner, server | {"name": "half"})
        until(lambda: sorted(stalled.read_text().split()) == ["guest", "guest", "import"], 60)
    finally:
        cloud.end()  # with SIGKILL
    # A stack may take a week at most, and this one has to finish whenever it is opened.
    with closing(sqlite3.connect(data / "sql" / "orchestration.sqlite")) as database, database:
        database.execute("UPDATE stack SET deadline_ms = ? WHERE name = 'half'", [2**43])
    (data / "id_ed25519").unlink()  # written at each start; scanners take it for a leak
    freeze(data, facts)
