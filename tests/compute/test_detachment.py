"""A volume stays attached until its host reports that the guest no longer has it."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from atoll.sql.transaction import SYSTEM
from compute.driver.interface import Phase
from compute.service import servers
from compute.service.sagas import attach
from compute.service.sagas.base import wait_for_sagas
from tests.compute.nova import PATIENCE_S, Nova, nova


@dataclass
class Attachment:
    cloud: Nova
    server_id: str
    volume_id: str

    async def attach(self) -> None:
        body = {"volumeAttachment": {"volumeId": self.volume_id}}
        path = f"servers/{self.server_id}/os-volume_attachments"
        await self.cloud.alice.do("POST", path, body, status=200)

    async def detach(self) -> None:
        path = f"servers/{self.server_id}/os-volume_attachments/{self.volume_id}"
        await self.cloud.alice.do("DELETE", path)

    async def final_status(self) -> str:
        with trio.fail_after(PATIENCE_S):
            await wait_for_sagas(self.cloud.compute, self.server_id)
        return self.cloud.shelf.volumes[self.volume_id].volume.status

    async def wait_until_not_running(self) -> None:
        path = f"servers/{self.server_id}"
        with trio.fail_after(PATIENCE_S):
            while (await self.cloud.alice.get(path))["OS-EXT-STS:power_state"] == 1:
                await trio.sleep(0.02)


@pytest.fixture
async def attachment(tmp_path: Path) -> AsyncIterator[Attachment]:
    async with nova(tmp_path) as cloud:
        await cloud.simulate()
        server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image().id)
        await cloud.alice.becomes(server_id, "ACTIVE")
        attachment = Attachment(cloud, server_id, cloud.shelf.new_volume("alice"))
        await attachment.attach()
        assert await attachment.final_status() == "in-use"
        yield attachment


@pytest.mark.parametrize("phase", [Phase.SILENT, Phase.STARTING])
async def test_a_guest_whose_devices_are_unknown_keeps_its_volume_until_it_is_stopped(
    attachment: Attachment, monkeypatch: pytest.MonkeyPatch, phase: Phase
) -> None:
    cloud, server_id = attachment.cloud, attachment.server_id
    cloud.hosts["host1"].set_phase(server_id, phase)
    await attachment.wait_until_not_running()
    with monkeypatch.context() as patch:
        patch.setattr(attach, "DEADLINE_S", 0.1)
        await attachment.detach()
        assert await attachment.final_status() == "in-use"
    action, *_ = await cloud.alice.get(f"servers/{server_id}/os-instance-actions")
    assert action["action"] == "detach_volume"
    assert action["message"]

    cloud.hosts["host1"].set_phase(server_id, Phase.SILENT)
    await cloud.alice.act(server_id, "os-stop")
    await cloud.alice.becomes(server_id, "SHUTOFF")
    await attachment.detach()
    assert await attachment.final_status() == "available"


async def test_an_attachment_to_a_silent_guest_is_rolled_back(
    attachment: Attachment, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud, server_id = attachment.cloud, attachment.server_id
    cloud.hosts["host1"].set_phase(server_id, Phase.SILENT)
    await attachment.wait_until_not_running()
    monkeypatch.setattr(attach, "DEADLINE_S", 0.1)
    second = Attachment(cloud, server_id, cloud.shelf.new_volume("alice"))
    await second.attach()
    assert await second.final_status() == "available"
    listed = await cloud.alice.get(f"servers/{server_id}/os-volume_attachments")
    assert [entry["volumeId"] for entry in listed] == [attachment.volume_id]


@pytest.mark.parametrize("has_crashed", [False, True])
async def test_a_start_that_overtakes_a_detachment_is_waited_for(
    attachment: Attachment, monkeypatch: pytest.MonkeyPatch, has_crashed: bool
) -> None:
    cloud, server_id = attachment.cloud, attachment.server_id
    host, is_starting, is_leaving = cloud.hosts["host1"], trio.Event(), trio.Event()
    before = host.state_of(server_id).devices
    start, set_state = host.start, attach._set_state

    async def start_slowly(*arguments) -> None:
        is_starting.set()
        await is_leaving.wait()
        await trio.sleep(0.3)  # time for a detachment that does not wait to finish
        await start(*arguments)

    async def set_state_late(*arguments) -> None:
        await is_starting.wait()
        await set_state(*arguments)
        is_leaving.set()

    monkeypatch.setattr(host, "start", start_slowly)
    monkeypatch.setattr(attach, "_set_state", set_state_late)
    if has_crashed:
        host.crash(server_id)
        await attachment.wait_until_not_running()
        await attachment.detach()
    else:
        await cloud.alice.act(server_id, "os-stop")
        await cloud.alice.becomes(server_id, "SHUTOFF")
        await attachment.detach()
        await cloud.alice.act(server_id, "os-start")
    assert await attachment.final_status() == "available"
    guest = host.state_of(server_id)
    assert guest.phase is Phase.RUNNING
    assert len(before - guest.devices) == 1


async def test_a_volume_that_keeps_its_guest_from_starting_can_be_detached(
    attachment: Attachment,
) -> None:
    cloud, server_id = attachment.cloud, attachment.server_id
    host = cloud.hosts["host1"]
    await cloud.alice.act(server_id, "reboot", {"type": "HARD"})  # so that `uris_of` lists it
    await cloud.alice.becomes(server_id, "ACTIVE")
    await cloud.alice.act(server_id, "pause")  # a paused server does not go to ERROR
    await cloud.alice.becomes(server_id, "PAUSED")
    host.lost_disks.add(host.uris_of(server_id)[1])
    host.crash(server_id)

    def make_failure_old(tx) -> bool:
        reported = servers.find(tx, server_id)["found"]
        if "troubled_ms" in reported:
            servers.change(tx, server_id, found=reported | {"troubled_ms": 0})
        return "troubled_ms" in reported

    with trio.fail_after(PATIENCE_S):
        while not await cloud.compute.write(SYSTEM, make_failure_old):
            await trio.sleep(0.02)
    await attachment.detach()
    assert await attachment.final_status() == "available"


async def test_a_guest_that_cannot_start_accepts_a_volume(attachment: Attachment) -> None:
    cloud, server_id = attachment.cloud, attachment.server_id
    host = cloud.hosts["host1"]
    host.lost_disks.add(host.uris_of(server_id)[0])
    host.crash(server_id)
    await attachment.wait_until_not_running()
    second = Attachment(cloud, server_id, cloud.shelf.new_volume("alice"))
    await second.attach()
    assert await second.final_status() == "in-use"
