"""A volume stays attached until its host reports that the guest no longer has it."""

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from compute.driver.interface import Phase
from compute.service.sagas import attach
from compute.service.sagas.base import wait_for_sagas
from tests.compute.nova import PATIENCE_S, Nova, nova


@dataclass
class Attachment:
    cloud: Nova
    server_id: str
    volume_id: str

    async def detach(self) -> None:
        path = f"servers/{self.server_id}/os-volume_attachments/{self.volume_id}"
        await self.cloud.alice.do("DELETE", path)

    async def final_status(self) -> str:
        with trio.fail_after(PATIENCE_S):
            await wait_for_sagas(self.cloud.compute, self.server_id)
        return self.cloud.shelf.volumes[self.volume_id].volume.status

    async def wait_for_server(self, condition: Callable[[dict], bool]) -> None:
        with trio.fail_after(PATIENCE_S):
            while not condition(await self.cloud.admin.get(f"servers/{self.server_id}")):
                await trio.sleep(0.02)


@pytest.fixture
async def attachment(tmp_path: Path) -> AsyncIterator[Attachment]:
    async with nova(tmp_path) as cloud:
        await cloud.simulate()
        server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image().id)
        await cloud.alice.becomes(server_id, "ACTIVE")
        attachment = Attachment(cloud, server_id, cloud.shelf.new_volume("alice"))
        body = {"volumeAttachment": {"volumeId": attachment.volume_id}}
        await cloud.alice.do("POST", f"servers/{server_id}/os-volume_attachments", body, 200)
        assert await attachment.final_status() == "in-use"
        yield attachment


@pytest.mark.parametrize("phase", [Phase.SILENT, Phase.STARTING])
async def test_a_guest_whose_devices_are_unknown_keeps_its_volume_until_it_is_stopped(
    attachment: Attachment, monkeypatch: pytest.MonkeyPatch, phase: Phase
) -> None:
    cloud, server_id = attachment.cloud, attachment.server_id
    cloud.hosts["host1"].set_phase(server_id, phase)
    await attachment.wait_for_server(lambda server: server["OS-EXT-STS:power_state"] != 1)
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


async def test_a_detachment_continues_when_a_silent_guest_responds(attachment: Attachment) -> None:
    host, server_id = attachment.cloud.hosts["host1"], attachment.server_id
    before = host.state_of(server_id).devices
    host.set_phase(server_id, Phase.SILENT)
    await attachment.wait_for_server(lambda server: server["OS-EXT-STS:power_state"] != 1)
    await attachment.detach()
    await trio.sleep(0.2)
    host.set_phase(server_id, Phase.RUNNING)
    assert await attachment.final_status() == "available"
    assert len(before - host.state_of(server_id).devices) == 1


async def test_a_start_that_overtakes_a_detachment_is_waited_for(
    attachment: Attachment, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud, server_id = attachment.cloud, attachment.server_id
    host, is_starting = cloud.hosts["host1"], trio.Event()
    before = host.state_of(server_id).devices
    start, set_state = host.start, attach._set_state

    async def start_slowly(*arguments) -> None:
        is_starting.set()
        await trio.sleep(0.5)
        await start(*arguments)

    async def set_state_late(*arguments) -> None:
        await is_starting.wait()
        await set_state(*arguments)

    monkeypatch.setattr(host, "start", start_slowly)
    monkeypatch.setattr(attach, "_set_state", set_state_late)
    await cloud.alice.act(server_id, "os-stop")
    await cloud.alice.becomes(server_id, "SHUTOFF")
    await attachment.detach()
    await cloud.alice.act(server_id, "os-start")
    assert await attachment.final_status() == "available"
    guest = host.state_of(server_id)
    assert guest.phase is Phase.RUNNING
    assert len(before - guest.devices) == 1
