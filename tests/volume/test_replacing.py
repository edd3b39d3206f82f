"""Backups, and all else that gives a volume another disk: it has the new data, or the old."""

from typing import Any

import pytest

from atoll.failures import InvalidError
from storage.volume.backups import CHUNK_BYTES, CONTAINER
from tests.distinct import distinct_bytes
from tests.volume.cinder import Attachment, Cinder, pieces
from tests.volume.simulated_driver import SimulatedDriver
from volume.driver.interface import DriverError
from volume.protocol import GIB


async def written(cloud: Cinder, content: bytes, **attributes: object) -> Any:
    volume = await cloud.admin.make("volume", size=1, **attributes)
    (await cloud.disk(volume)).begins = content
    return volume


async def test_a_volume_goes_back_to_its_latest_snapshot(cloud: Cinder) -> None:
    alice, volume = cloud.admin, await written(cloud, b"monday")
    older, latest = [await alice.make("snapshot", volume_id=volume["id"]) for _ in range(2)]
    (await cloud.disk(volume)).begins = b"friday"
    await alice.act(volume, "revert", 400, snapshot_id=older["id"])
    await alice.act(volume, "revert", snapshot_id=latest["id"])
    assert (await cloud.disk(volume)).begins == b"monday"
    await alice.do("DELETE", f"volumes/{volume['id']}?cascade=true", status=202)
    await cloud.rest()
    assert not cloud.driver.disks


async def test_what_was_under_way_does_not_finish_after_a_reset(cloud: Cinder) -> None:
    alice, volume = cloud.admin, await written(cloud, b"monday")
    snapshot = await alice.make("snapshot", volume_id=volume["id"])
    (await cloud.disk(volume)).begins = b"friday"
    cloud.agents["host1@simulated"].cancel()
    await alice.act(volume, "revert", snapshot_id=snapshot["id"])
    await alice.act(volume, "os-reset_status", status="available")
    await cloud.start("host1", cloud.driver)
    assert (await cloud.disk(volume)).begins == b"friday"


async def test_backups_are_restored_and_deleted_in_any_order(cloud: Cinder) -> None:
    alice, volume = cloud.admin, await written(cloud, b"monday", metadata={"a": "1"})
    more = {"volume_id": volume["id"], "incremental": True}
    await alice.refused(400, "POST", "backups", {"backup": more})
    first = await alice.make("backup", volume_id=volume["id"])
    second = await alice.make("backup", **more)
    account = cloud.context.store.service(f"volume-{alice.project_id}")
    assert len(await account.list(CONTAINER, prefix="chunks/")) == second["object_count"] == 1
    await alice.do("DELETE", f"backups/{first['id']}", status=202)
    (await cloud.disk(volume)).begins = b"friday and more"
    path = f"backups/{second['id']}"
    new = await alice.make("volume", backup_id=second["id"])
    await alice.do("POST", f"{path}/restore", {"restore": {"volume_id": volume["id"]}}, 202)
    await alice.do("DELETE", path, status=202)
    assert [(await cloud.disk(one)).begins for one in (volume, new)] == [b"monday"] * 2
    assert new["metadata"] == {"a": "1"}
    assert len(cloud.driver.disks) == 2
    assert not await account.list(CONTAINER)


async def test_an_incremental_backup_reads_only_what_changed(
    cloud: Cinder, monkeypatch: pytest.MonkeyPatch
) -> None:
    same = distinct_bytes(CHUNK_BYTES)
    alice, volume = cloud.admin, await written(cloud, same + b"monday")
    first, disk = await alice.make("backup", volume_id=volume["id"]), await cloud.disk(volume)
    disk.begins, read, offsets = same + b"friday", type(disk).read, []
    monkeypatch.setattr(type(disk), "read", lambda *at: offsets.append(at[1]) or read(*at))
    last = await alice.make("backup", volume_id=volume["id"], incremental=True)
    assert offsets == [CHUNK_BYTES]
    for path in (f"backups/{first['id']}", f"volumes/{volume['id']}"):
        await alice.do("DELETE", path, status=202)
    restored = await cloud.disk(await alice.make("volume", backup_id=last["id"]))
    assert restored.begins == same + b"friday"
    assert len(cloud.driver.disks) == 1


async def test_a_damaged_backup_fails_its_rehearsal_and_overwrites_nothing(cloud: Cinder) -> None:
    alice, volume = cloud.admin, await written(cloud, b"monday")
    path = f"backups/{(await alice.make('backup', volume_id=volume['id']))['id']}"

    async def rehearsal() -> Any:
        await cloud.rest()
        return (await alice.get(f"{path}?with_rehearsal=true"))["rehearsal"]

    assert (await rehearsal())["status"] == "never"
    assert await cloud.volumes.rehearse() == {"begun": 1}
    assert (await rehearsal())["status"] == "passed"
    assert await cloud.volumes.rehearse() == {"begun": 0}
    account = cloud.context.store.service(f"volume-{alice.project_id}")
    (chunk,) = await account.list(CONTAINER, prefix="chunks/")
    await account.write(CONTAINER, chunk.name, pieces(b"rotten"))
    await alice.do("POST", f"{path}/action", {"rehearse": {}}, 202)
    assert "is damaged" in (await rehearsal())["reason"]
    (await cloud.disk(volume)).begins = b"friday"
    await alice.do("POST", f"{path}/restore", {"restore": {"volume_id": volume["id"]}}, 202)
    assert (await cloud.look(volume))["status"] == "error_restoring"
    await alice.do("DELETE", path, status=202)
    await cloud.rest()
    assert [one.begins for one in cloud.driver.disks.values()] == [b"friday"]


async def test_a_volume_moves_between_back_ends(cloud: Cinder) -> None:
    alice, volume = cloud.admin, await written(cloud, b"monday")
    await cloud.start("host2", local := SimulatedDriver("local", is_shared=False), is_default=False)
    await alice.kind("local", volume_backend_name="local")
    await alice.act(volume, "os-retype", 400, new_type="local")
    await alice.act(volume, "os-retype", new_type="local", migration_policy="on-demand")
    moved = await cloud.look(volume)
    assert (moved["volume_type"], moved["migration_status"]) == ("local", "success")
    assert local.disks[moved["provider_id"]].begins == b"monday"
    assert not cloud.driver.disks
    with pytest.raises(InvalidError, match="is stored on host host2"):
        await cloud.volumes.attach(Attachment(volume["id"]))
    await alice.act(volume, "os-retype", new_type="__DEFAULT__")
    local.failure = "the disk burns"
    await alice.act(volume, "os-migrate_volume", host="host1@simulated#pool")
    stayed = await cloud.look(volume)
    assert (stayed["status"], stayed["provider_id"]) == ("available", moved["provider_id"])
    assert await alice.reason(volume) == "migrate volume: the disk burns"


async def test_metadata_that_changes_during_a_restore_is_kept(cloud: Cinder) -> None:
    alice, volume = cloud.admin, await written(cloud, b"monday", metadata={"saved": "1"})
    backup = await alice.make("backup", volume_id=volume["id"])
    metadata = f"volumes/{volume['id']}/metadata"
    await alice.do("PUT", metadata, {"metadata": {"saved": "2", "removed": "1"}})
    cloud.agents["host1@simulated"].cancel()
    restore = {"restore": {"volume_id": volume["id"]}}
    await alice.do("POST", f"backups/{backup['id']}/restore", restore, 202)
    await alice.do("PUT", metadata, {"metadata": {"saved": "2", "added": "1"}})
    await cloud.start("host1", cloud.driver)
    assert (await cloud.look(volume))["metadata"] == {"saved": "1", "added": "1"}


async def test_a_disk_that_outgrew_its_volume_is_not_truncated(
    cloud: Cinder, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, volume, grow = cloud.admin, await written(cloud, b"monday"), cloud.driver.grow
    await cloud.start("host2", local := SimulatedDriver("local", is_shared=False), is_default=False)

    async def grow_and_fail(disk_id: str, size_bytes: int) -> None:
        await grow(disk_id, size_bytes)
        raise DriverError("the export did not restart")

    with monkeypatch.context() as patch:
        patch.setattr(cloud.driver, "grow", grow_and_fail)
        await alice.act(volume, "os-extend", new_size=2)
        assert (await cloud.look(volume))["size"] == 1
    await alice.act(volume, "os-reset_status", status="available")
    await alice.act(volume, "os-migrate_volume", host="host2@local#pool")
    assert (await cloud.look(volume))["migration_status"] == "error"
    assert "Extend the volume to 2 GiB" in await alice.reason(volume)

    await alice.act(volume, "os-extend", new_size=2)
    await cloud.rest()
    await alice.act(volume, "os-migrate_volume", host="host2@local#pool")
    disk = local.disks[(await cloud.look(volume))["provider_id"]]
    assert (disk.size_bytes, disk.begins) == (2 * GIB, b"monday")
