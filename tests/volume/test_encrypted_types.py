"""A volume of an encrypted type is encrypted, and so is everything that is made from it."""

import pytest
import trio

from atoll.object_store import read_whole
from atoll.sql.transaction import SYSTEM
from storage.volume.backups import CONTAINER
from tests.volume.cinder import Source
from tests.volume.disk_rigs import new_id
from tests.volume.simulated_driver import SimulatedDriver
from tests.volume.test_replacing import written
from volume.agent import agent
from volume.service import backups, types

pytestmark = pytest.mark.slow
SECRET = b"the secret of a guest"


async def encrypted_type(cloud, name="luks", **settings):
    cloud.volumes.can_encrypt = lambda: True
    path = f"types/{(await cloud.admin.kind(name))['id']}/encryption"
    await cloud.admin.do("POST", path, {"encryption": {"provider": "luks", **settings}})
    return path


async def test_all_copies_are_encrypted(cloud):
    await encrypted_type(cloud, cipher="aes-xts-plain64", key_size=256)
    admin, volume = cloud.admin, await written(cloud, SECRET, volume_type="luks")
    snapshot = await admin.make("snapshot", volume_id=volume["id"])
    backup = await admin.make("backup", volume_id=volume["id"])
    await cloud.volumes.write(SYSTEM, backups.rehearse, backup["id"])
    sources = {"snapshot_id": snapshot, "source_volid": volume, "backup_id": backup}
    for field, source in sources.items():
        copy = await admin.make("volume", **{field: source["id"]})
        assert (copy["encrypted"], copy["metadata"]) == (True, {})
        assert (await cloud.disk(copy)).begins == SECRET
        plain = {"volume": {field: source["id"], "volume_type": types.DEFAULT}}
        assert "must be encrypted" in await admin.refused(400, "POST", "volumes", plain)
    assert all(disk.is_encrypted for disk in cloud.driver.disks.values())
    assert (await cloud.volumes.read(SYSTEM, backups.get, backup["id"]))["rehearsal"] == "passed"
    account = cloud.context.store.service(f"volume-{admin.project_id}")
    (chunk,) = await account.list(CONTAINER, prefix="chunks/")
    assert SECRET not in (await read_whole(account, CONTAINER, chunk.name))[1]
    restore = {"restore": {"volume_id": (await written(cloud, b""))["id"]}}
    await admin.refused(400, "POST", f"backups/{backup['id']}/restore", restore)
    await cloud.volumes.reimage(volume["id"], await cloud.image(b"an image"))
    assert (await cloud.disk(volume)).is_encrypted


async def test_nothing_decrypts_a_volume(cloud):
    admin, path = cloud.admin, await encrypted_type(cloud)
    await cloud.start("host1", SimulatedDriver("files", is_shared=False), is_default=False)
    volume = await written(cloud, SECRET, volume_type="luks")
    actions = {
        "os-retype": {"new_type": types.DEFAULT, "migration_policy": "on-demand"},
        "os-volume_upload_image": {"image_name": "leak"},
        "os-migrate_volume": {"host": "host1@files"},
    }
    for action, body in actions.items():
        answer = await admin.ask("POST", f"volumes/{volume['id']}/action", {action: body})
        assert answer.status >= 400
        assert b"encrypt" in answer.body
    assert "in use" in await admin.refused(400, "DELETE", f"{path}/provider")
    await admin.act(volume, "os-unmanage")
    disk = {"host": "host1@simulated", "ref": {"source-name": volume["id"]}}
    plain = {"volume": disk | {"volume_type": types.DEFAULT}}
    assert "must be encrypted" in await admin.refused(400, "POST", "manageable_volumes", plain)
    assert (await admin.do("POST", "manageable_volumes", {"volume": disk}, 202))["encrypted"]


async def test_plain_data_is_encrypted_by_a_copy(cloud):
    await encrypted_type(cloud)
    admin, volume = cloud.admin, await written(cloud, SECRET)
    clone = await admin.make("volume", source_volid=volume["id"], volume_type="luks")
    assert (await cloud.disk(clone)).is_rewritten
    await admin.act(volume, "os-retype", 400, new_type="luks")
    await admin.act(volume, "os-retype", new_type="luks", migration_policy="on-demand")
    assert (await cloud.look(volume))["encrypted"]
    assert {(d.begins, d.is_encrypted) for d in cloud.driver.disks.values()} == {(SECRET, True)}


@pytest.fixture
def one_task_at_a_time(monkeypatch):
    monkeypatch.setattr(agent, "TASKS_MAX", 1)


async def test_encrypting_a_clone_delays_no_other_task(one_task_at_a_time, cloud, monkeypatch):
    async def rewrite(_driver, _disk_id):
        started.set()
        await released.wait()

    started, released = trio.Event(), trio.Event()
    monkeypatch.setattr(SimulatedDriver, "rewrite", rewrite)
    await encrypted_type(cloud)
    admin, source = cloud.admin, await written(cloud, SECRET)
    body = {"volume": {"source_volid": source["id"], "volume_type": "luks"}}
    clone = await admin.do("POST", "volumes", body, 202)
    await started.wait()
    await admin.act(source, "os-extend", new_size=2)
    disk = cloud.driver.disks[source["id"]]
    await admin.until(f"volumes/{source['id']}", lambda _: disk.size_bytes == 2 * 2**30)
    assert (await admin.get(f"volumes/{clone['id']}"))["status"] == "creating"
    released.set()
    assert (await cloud.disk(clone)).begins == SECRET
    assert cloud.driver.disks.keys() == {source["id"], clone["id"]}


async def test_the_default_and_what_is_refused(cloud):
    await encrypted_type(cloud, "old", cipher="aes-cbc-essiv")
    admin, new = cloud.admin, {"volume": {"size": 1, "volume_type": "old"}}
    assert "aes-xts-plain64" in await admin.refused(400, "POST", "volumes", new)
    cloud.volumes.encrypts_by_default = True
    await cloud.volumes.write(SYSTEM, types.prepare)
    assert (await cloud.disk(await admin.make("volume", size=1))).is_encrypted
    await cloud.volumes.create(own := new_id(), admin.project_id, Source(), 1, is_hidden=True)
    assert not cloud.driver.disks[own].is_encrypted
    cloud.volumes.can_encrypt = bool
    assert "upgrade finish" in await admin.refused(400, "POST", "volumes", {"volume": {"size": 1}})
