"""Volumes in servers: by the service of servers, and by Cinder's clients in both of their ways."""

import pytest
import trio
from sqlalchemy import select

from atoll.failures import Failure, InvalidError
from atoll.sql import BusyError
from atoll.sql.transaction import SYSTEM
from storage.volume.model import Limits, Rate
from tests.volume.cinder import HOST, Attachment, Cinder, Source
from tests.volume.disk_rigs import CLOUD, new_id
from tests.volume.simulated_driver import SimulatedDriver
from volume import model
from volume.errors import StateError
from volume.protocol import Capacity, Open, Outcome, Report
from volume.service import backends, reconcile
from volume.service.transaction import Transaction


async def test_servers_have_volumes(cloud: Cinder) -> None:
    alice, volumes, volume_id = cloud.admin, cloud.volumes, new_id()
    for _ in range(2):
        await volumes.create(volume_id, alice.project_id, Source(), 2, name="root")
    assert (await volumes.get(alice.project_id, volume_id)).status == "available"
    first, second = Attachment(volume_id), Attachment(volume_id)
    uri = await volumes.attach(first)
    assert uri == await volumes.attach(first)
    assert uri.startswith(f"nbd+unix:///{first.id}?socket=/")
    with pytest.raises(StateError, match="status must be available to reserve"):
        await volumes.attach(second)
    await volumes.complete(first.id)
    shown = await alice.get(f"volumes/{volume_id}")
    assert shown["status"] == "in-use"
    assert shown["attachments"][0]["server_id"] == first.server_id
    assert (await alice.get(f"attachments/{first.id}"))["connection_info"] == {}
    body = await alice.refused(409, "DELETE", f"attachments/{first.id}")
    assert body == f"Detach volume from instance {first.server_id} using the Compute API"
    await alice.act(shown, "os-reset_status", status="error")
    await alice.act(shown, "os-force_detach", 409, attachment_id=first.id, connector=None)
    await alice.act(shown, "os-terminate_connection", 409, connector={})
    await alice.act(shown, "os-detach", 400, attachment_id=second.id)
    await alice.act(shown, "os-reset_status", status="in-use")
    await volumes.detach(first.id)
    await volumes.detach(first.id)
    await volumes.attach(second)
    assert cloud.driver.disks[volume_id].exports == {second.id}
    await volumes.detach(second.id)
    for _ in range(2):
        await volumes.delete(volume_id)


async def test_what_cannot_be_attached_stays_available(cloud: Cinder, monkeypatch) -> None:
    monkeypatch.setattr("volume.facade.START_DEADLINE_S", 0.05)
    alice, volumes = cloud.admin, cloud.volumes
    volume = await alice.make("volume", size=1)
    with pytest.raises(InvalidError, match="elsewhere does not run"):
        await volumes.attach(Attachment(volume["id"], host="elsewhere"))
    cloud.driver.failure = "no socket"
    with pytest.raises(Failure, match="cannot be exported: no socket"):
        await volumes.attach(Attachment(volume["id"]))
    cloud.driver.failure = ""
    assert (await alice.get(f"volumes/{volume['id']}"))["status"] == "available"


async def test_disks_of_servers_are_theirs_alone(cloud: Cinder) -> None:
    alice, volume_id = cloud.admin, new_id()
    await cloud.volumes.create(volume_id, alice.project_id, Source(), 1, is_hidden=True)
    assert await alice.get("volumes") == []
    assert (await alice.get("limits"))["absolute"]["totalVolumesUsed"] == 0
    await alice.refused(404, "GET", f"volumes/{volume_id}")
    await alice.refused(404, "DELETE", f"volumes/{volume_id}")
    uri = await cloud.volumes.attach(Attachment(volume_id))
    assert uri


async def test_the_old_way(cloud: Cinder) -> None:
    alice = cloud.admin
    alice.version = "3.0"
    volume = await alice.make("volume", size=1)
    path, server_id = f"volumes/{volume['id']}", new_id()
    await alice.act(volume, "os-reserve")
    assert (await alice.get(path))["status"] == "attaching"
    await alice.act(volume, "os-unreserve")
    assert (await alice.get(path))["status"] == "available"
    body = {"os-initialize_connection": {"connector": {"host": HOST}}}
    info = await alice.do("POST", f"{path}/action", body)
    assert info["data"]["uri"].startswith("nbd+unix:///")
    await alice.act(volume, "os-attach", instance_uuid=server_id, mountpoint="/dev/vdc")
    (attachment,) = (await alice.get(path))["attachments"]
    assert (attachment["server_id"], attachment["device"]) == (server_id, "/dev/vdc")
    await alice.act(volume, "os-begin_detaching")
    assert (await alice.get(path))["status"] == "detaching"
    await alice.act(volume, "os-roll_detaching")
    assert (await alice.get(path))["status"] == "in-use"
    body = await alice.refused(400, "POST", f"{path}/action", {"os-extend": {"new_size": 5}})
    assert "status must be available to extend" in body
    await alice.act(volume, "os-detach", attachment_id=attachment["attachment_id"])
    shown = await alice.get(path)
    assert (shown["status"], shown["attachments"]) == ("available", [])


async def test_the_new_way(cloud: Cinder) -> None:
    alice = cloud.admin
    volume = await alice.make("volume", size=1)
    body = {"attachment": {"volume_uuid": volume["id"], "instance_uuid": new_id()}}
    one = await alice.do("POST", "attachments", body)
    assert one["status"] == "reserved"
    assert (await alice.get(f"volumes/{volume['id']}"))["status"] == "reserved"
    path = f"attachments/{one['id']}"
    one = await alice.do("PUT", path, {"attachment": {"connector": {"host": HOST}}})
    assert one["status"] == "attaching"
    await alice.do("POST", f"{path}/action", {"os-complete": None}, 204)
    assert (await alice.get(path))["status"] == "attached"
    assert one["connection_info"]["data"]["uri"]
    assert [shown["id"] for shown in await alice.get("attachments")] == [one["id"]]
    assert await alice.do("DELETE", path) == []
    assert (await alice.get(f"volumes/{volume['id']}"))["status"] == "available"


async def test_no_state_lasts_that_nobody_finishes(cloud: Cinder) -> None:
    alice = cloud.admin
    one, other = await alice.make("volume", size=1), await alice.make("volume", size=1)
    await alice.act(one, "os-reserve")
    body = {"attachment": {"volume_uuid": other["id"]}}
    await alice.do("POST", "attachments", body)
    cloud.agents[f"{HOST}@simulated"].cancel()
    lost = await alice.do("POST", "volumes", {"volume": {"size": 1}}, 202)
    cloud.cloud.clock.ahead_s = 25
    await cloud.volumes.end_states()
    assert (await alice.get(f"volumes/{lost['id']}"))["status"] == "error"
    assert (await alice.reason(lost)).endswith("The back end host1@simulated does not respond.")
    await alice.do("DELETE", f"volumes/{lost['id']}", status=202)
    states = await cloud.volumes.read(SYSTEM, _states)
    assert states[one["id"]] == states[other["id"]] == "available"


async def test_locked_tables_do_not_count_as_a_back_ends_silence(cloud, monkeypatch):
    async def wait_for_lock(*_):
        raise BusyError("a dead control process holds the lock")

    cloud.agents[f"{HOST}@simulated"].cancel()
    volume = await cloud.admin.do("POST", "volumes", {"volume": {"size": 1}}, 202)
    with monkeypatch.context() as patch:
        patch.setattr(cloud.volumes, "write", wait_for_lock)
        cloud.cloud.clock.ahead_s = 15
        with pytest.raises(BusyError):
            await cloud.volumes.end_states()
    for ahead_s, status in ((25, "creating"), (40, "error")):
        cloud.cloud.clock.ahead_s = ahead_s
        await cloud.volumes.end_states()
        assert (await cloud.admin.get(f"volumes/{volume['id']}"))["status"] == status


async def test_an_abandoned_attachment_lasts_only_if_a_guest_is_connected(cloud: Cinder) -> None:
    alice = cloud.admin
    used, left, deleted = [await alice.make("volume", size=1) for _ in range(3)]
    for volume in (used, left, deleted):
        await alice.act(volume, "os-initialize_connection", 200, connector={"host": HOST})
    disk = await cloud.disk(used)
    disk.connected = set(disk.exports)

    async def states() -> list[str]:
        await cloud.volumes.write(
            SYSTEM, lambda tx: backends.change(tx, "host1@simulated", heard_ms=tx.now_ms)
        )
        await cloud.volumes.end_states()
        return [(await cloud.look(one))["status"] for one in (used, left)]

    cloud.cloud.clock.ahead_s, cloud.driver.failure = 25, "too busy to tell"
    assert await states() == ["error", "error"]
    assert "does not report whether" in await alice.reason(used)
    await alice.do("DELETE", f"volumes/{deleted['id']}", status=202)
    cloud.driver.failure = ""
    while "error" in (found := await states()):
        pass  # a busy machine answers late
    assert found == ["in-use", "available"]
    assert not (await cloud.disk(left)).exports
    assert "was not completed in time" in await alice.reason(left)
    await alice.do("DELETE", f"volumes/{left['id']}", status=202)
    await alice.act(used, "os-attach", instance_uuid=new_id(), mountpoint="/dev/vdc")
    assert [one["device"] for one in (await cloud.look(used))["attachments"]] == ["/dev/vdc"]


def _states(tx: Transaction) -> dict[str, str]:
    return {row["id"]: row["status"] for row in tx.rows(select(model.volumes))}


async def in_use(cloud: Cinder, **attributes: object) -> Attachment:
    place = Attachment((await cloud.admin.make("volume", size=1, **attributes))["id"])
    await cloud.volumes.attach(place)
    await cloud.volumes.complete(place.id)
    return place


async def test_a_volume_follows_its_server(cloud: Cinder) -> None:
    volumes, first = cloud.volumes, await in_use(cloud)
    volume, disk = {"id": first.volume_id}, cloud.driver.disks[first.volume_id]
    await cloud.start("host2", cloud.driver.on_another_host())
    assert await volumes.host_of(first.volume_id) == ""
    for attach in (volumes.attach_beside, volumes.take_over):
        with pytest.raises(StateError):  # for another server
            await attach(Attachment(first.volume_id, host="host2"))
    second = Attachment(first.volume_id, server_id=first.server_id, host="host2")
    await volumes.attach_beside(second)
    assert disk.exports == {first.id, second.id}
    await volumes.complete(second.id)
    await volumes.detach(first.id)
    shown = await cloud.look(volume)
    assert (shown["status"], shown["os-vol-host-attr:host"]) == (
        "in-use",
        "host2@simulated#simulated",
    )

    cloud.agents["host2@simulated"].cancel()
    third = Attachment(first.volume_id, server_id=first.server_id)
    await volumes.take_over(third)
    assert disk.exports == {third.id}


@pytest.mark.parametrize("change", [{"heard_ms": 0}, {"is_default": False}], ids=str)
async def test_a_host_has_not_started_without_a_live_default_back_end(
    cloud: Cinder, change
) -> None:
    def run(tx: Transaction) -> list[bool]:
        before = backends.has_started(tx, HOST)
        backends.change(tx, f"{HOST}@simulated", **change)
        return [before, backends.has_started(tx, HOST)]

    assert await cloud.volumes.write(SYSTEM, run) == [True, False]


@pytest.mark.parametrize("needs", ["new volume", "attachment"])
async def test_a_server_waits_for_the_back_end_of_a_starting_host(cloud: Cinder, needs) -> None:
    """The compute agent can report first, and the scheduler prefers its empty host."""
    volumes, project_id, volume_id = cloud.volumes, cloud.admin.project_id, new_id()
    if needs == "attachment":
        await volumes.create(volume_id, project_id, Source(), 1)

    async def start_late() -> None:
        await trio.sleep(0.1)
        await cloud.start("host2", cloud.driver.on_another_host())

    cloud.nursery.start_soon(start_late)
    await volumes.create(volume_id, project_id, Source(), 1, host="host2")
    await volumes.attach(attachment := Attachment(volume_id, host="host2"))
    assert cloud.driver.disks[volume_id].exports == {attachment.id}


async def test_a_server_waits_for_the_only_back_end_of_its_volume_type(cloud: Cinder) -> None:
    await cloud.admin.kind("local", volume_backend_name="local")
    local, volume_id = SimulatedDriver("local", is_shared=False), new_id()

    async def start_late() -> None:
        await trio.sleep(0.1)
        await cloud.start("host2", local, is_default=False)
        await cloud.start("host2", cloud.driver.on_another_host())

    cloud.nursery.start_soon(start_late)
    project_id = cloud.admin.project_id
    await cloud.volumes.create(
        volume_id, project_id, Source(), 1, host="host2", volume_type="local"
    )
    assert list(local.disks) == [volume_id]


async def test_another_host_finishes_what_a_dead_one_was_to_end(cloud: Cinder) -> None:
    place = await in_use(cloud)
    await cloud.start("host2", cloud.driver.on_another_host())
    cloud.agents["host1@simulated"].cancel()
    await cloud.volumes.detach(place.id)
    await cloud.volumes.delete(place.volume_id)
    assert cloud.driver.disks
    await cloud.mark_down("host1@simulated")
    await cloud.rest()
    assert not cloud.driver.disks


@pytest.mark.parametrize(("epoch", "verbs"), [(7, ["close"]), (8, [])])
async def test_a_late_export_is_closed_unless_the_tables_were_restored(
    cloud: Cinder, epoch: int, verbs: list[str]
) -> None:
    late = {new_id(): Outcome(order=Open(disk_id=new_id(), export_id=new_id()), uri="nbd")}
    room = Capacity(size_bytes=1, free_bytes=1)
    report = Report(
        cloud=CLOUD,
        epoch=7,
        name="a@b",
        cluster="",
        zone="",
        is_default=False,
        room=room,
        outcomes=late,
    )
    due = await cloud.volumes.write(SYSTEM, reconcile.handle_report, report, epoch)
    assert [one.verb for one in due.values()] == verbs


async def test_a_volume_in_use_grows_and_gets_another_image(cloud: Cinder) -> None:
    place = await in_use(cloud)
    volume, image_id = {"id": place.volume_id}, await cloud.image(b"new")
    await cloud.volumes.extend(place.volume_id, 3)
    assert cloud.driver.disks[place.volume_id].size_bytes == 3 * 2**30
    await cloud.volumes.reimage(place.volume_id, image_id)
    assert await cloud.volumes.served(place.id) == await cloud.volumes.reopen(place.id)
    disk = await cloud.disk(volume)
    assert (disk.begins, disk.exports, disk.size_bytes) == (b"new", {place.id}, 3 * 2**30)
    assert place.volume_id not in cloud.driver.disks
    cloud.driver.failure = "the disk burns"
    with pytest.raises(Failure, match="extend volume: the disk burns"):
        await cloud.volumes.extend(place.volume_id, 4)
    with pytest.raises(Failure, match="reimage volume: the disk burns"):
        await cloud.volumes.reimage(place.volume_id, image_id)
    shown = await cloud.admin.get(f"volumes/{place.volume_id}")
    assert (shown["status"], shown["size"]) == ("in-use", 3)


async def test_servers_share_a_volume_of_such_a_type(cloud: Cinder) -> None:
    await cloud.admin.kind("shared", multiattach="<is> True")
    first = await in_use(cloud, volume_type="shared")
    await cloud.volumes.attach(second := Attachment(first.volume_id))
    await cloud.volumes.detach(first.id)
    await cloud.volumes.delete(first.volume_id)
    assert (await cloud.disk({"id": first.volume_id})).exports == {second.id}


async def test_qos_reaches_a_volume_in_use(cloud: Cinder) -> None:
    alice, kind = cloud.admin, await cloud.admin.kind("slow")
    specs = {"name": "q", "read_iops_sec": 100, "read_iops_sec_max": "500"}
    path = f"qos-specs/{(await alice.do('POST', 'qos-specs', {'qos_specs': specs}))['id']}"
    await alice.do("GET", f"{path}/associate?vol_type_id={kind['id']}", status=202)
    volume = {"id": (await in_use(cloud, volume_type="slow")).volume_id}
    assert (await cloud.disk(volume)).limits == Limits(read_iops=Rate(100, 500))
    await alice.refused(400, "PUT", path, {"qos_specs": {"total_iops_sec": "fast"}})
    await alice.do("PUT", path, {"qos_specs": {"total_bytes_sec_per_gb": "1000"}})
    await alice.act(volume, "os-extend", new_size=3)
    assert (await cloud.disk(volume)).limits.total_bytes == Rate(3000)
    await alice.refused(400, "DELETE", path)
    await alice.do("DELETE", f"{path}?force=true", status=202)
    assert (await cloud.disk(volume)).limits == Limits()
