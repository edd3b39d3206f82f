"""What is done to servers that are there, with hosts that are simulated."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio

from atoll.sql.transaction import SYSTEM
from compute import model
from tests.compute.nova import PATIENCE_S, Nova, nova


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[Nova]:
    async with nova(tmp_path) as cloud:
        await cloud.simulate()
        yield cloud


async def new_server(cloud: Nova, **facts: object) -> str:
    """Return the id of a server that runs."""
    server_id = await cloud.alice.create(**{"imageRef": cloud.shelf.new_image().id, **facts})
    await cloud.alice.becomes(server_id, "ACTIVE")
    return server_id


async def image_of(cloud: Nova, server_id: str, **facts: object) -> str:
    """Have an image made of a server; return its id."""
    body = {"createImage": {"name": "copy", **facts}}
    answer = await cloud.alice.ask("POST", f"servers/{server_id}/action", body)
    assert answer.status == 202, answer
    return str(answer.headers["location"].rpartition("/")[2])


async def test_a_running_server_becomes_an_image(cloud: Nova) -> None:
    origin = cloud.shelf.new_image(memory_mib_min=64, properties={"os_distro": "debian"})
    server_id = await new_server(cloud, imageRef=origin.id)
    image_id = await image_of(cloud, server_id, metadata={"for": "tests"})
    with trio.fail_after(PATIENCE_S):
        while cloud.shelf.images[image_id].status != "active":
            await trio.sleep(0.01)
    await cloud.alice.becomes(server_id, "ACTIVE")
    image = cloud.shelf.images[image_id]
    assert image.name == "copy"
    assert image.properties == {
        "os_distro": "debian",
        "for": "tests",
        "base_image_ref": origin.id,
        "image_type": "snapshot",
        "instance_uuid": server_id,
    }
    assert len(cloud.shelf.volumes) == 1, "the copy ends"
    await new_server(cloud, imageRef=image_id)


async def test_a_disk_that_cannot_be_copied_leaves_no_image(cloud: Nova) -> None:
    server_id = await new_server(cloud)
    cloud.shelf.broken = "The store is full."
    image_id = await image_of(cloud, server_id)
    await cloud.alice.becomes(server_id, "ACTIVE")
    assert image_id not in cloud.shelf.images
    last, *_ = await cloud.alice.get(f"servers/{server_id}/os-instance-actions")
    assert (last["action"], last["message"]) == ("createImage", "The store is full.")


async def test_a_paused_server_goes_on(cloud: Nova) -> None:
    alice, server_id = cloud.alice, await new_server(cloud)
    where = f"servers/{server_id}/action"
    assert "vm_state active" in await alice.refused(409, "POST", where, {"unpause": None})
    await alice.act(server_id, "pause")
    shown = await alice.becomes(server_id, "PAUSED")
    assert shown["OS-EXT-STS:power_state"] == 3
    assert "vm_state paused" in await alice.refused(409, "POST", where, {"pause": None})
    cloud.hosts["host1"].crash(server_id)
    await alice.becomes(server_id, "PAUSED")
    await alice.act(server_id, "unpause")
    await alice.becomes(server_id, "ACTIVE")


async def test_nothing_happens_to_a_locked_server(cloud: Nova) -> None:
    alice, server_id = cloud.alice, await new_server(cloud)
    where = f"servers/{server_id}"
    await alice.act(server_id, "lock")
    for method, path, body in (
        ("POST", f"{where}/action", {"os-stop": None}),
        ("POST", f"{where}/action", {"pause": None}),
        ("POST", f"{where}/os-interface", {"interfaceAttachment": {}}),
        ("DELETE", where, None),
    ):
        told = await alice.refused(409, method, path, body)
        assert told == f"Instance {server_id} is locked"
    await alice.act(server_id, "unlock")
    await cloud.admin.act(server_id, "lock")
    assert "by an administrator" in await alice.refused(
        403, "POST", f"{where}/action", {"unlock": None}
    )
    await cloud.admin.act(server_id, "os-stop")
    await alice.becomes(server_id, "SHUTOFF")
    await cloud.admin.act(server_id, "unlock")
    await alice.do("DELETE", where, status=204)


async def test_the_rotation_keeps_the_latest_backup_if_the_clock_went_back(cloud, monkeypatch):
    server_id, now_ms = await new_server(cloud), cloud.compute.now_ms

    def backups():
        return [
            image.name for image in cloud.shelf.images.values() if "backup_ms" in image.properties
        ]

    for name, ahead_ms in (("first", 5000), ("second", 0)):
        monkeypatch.setattr(cloud.compute, "now_ms", lambda ms=ahead_ms: now_ms() + ms)
        await cloud.alice.act(
            server_id, "createBackup", {"name": name, "backup_type": "daily", "rotation": 1}
        )
        with trio.fail_after(PATIENCE_S):
            while await cloud.compute.read(SYSTEM, lambda tx: tx.count(model.sagas)):
                await trio.sleep(0.01)
    assert backups() == ["second"]
