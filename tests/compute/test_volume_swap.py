"""Volume swaps and migrations of attached volumes, with the real volume service."""

import math
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.sql.transaction import SYSTEM
from compute.agent.plan import EndMirror, plan
from compute.driver.interface import Found, Mirror, MirrorPhase, Phase, mirror_key
from compute.protocol.desired_state import Disk
from compute.protocol.features import announcement_in
from compute.service.hosts import hosts
from compute.service.sagas import base
from compute.service.samples import live_hosts
from tests.compute.nova import Nova, Project, nova
from tests.compute.rigs import guest, new_id
from tests.compute.simulated_driver import SimulatedDriver as Guests
from tests.compute.test_server_moves import eventually
from tests.volume.cinder import Attachment, Cinder, cinder
from tests.volume.simulated_driver import SimulatedDriver as Disks
from tests.volume.test_encrypted_types import encrypted_type
from volume import model
from volume.service import live_migration

pytestmark = pytest.mark.slow
TO_LOCAL = {"new_type": "local", "migration_policy": "on-demand"}


@dataclass
class Scene:
    """A server that has booted from `volume`, on a host with a second back end."""

    nova: Nova
    cinder: Cinder
    local: Disks
    guests: Guests
    admin: Project
    server_id: str
    volume: Any

    def path(self, volume: Any) -> str:
        return f"servers/{self.server_id}/os-volume_attachments/{volume['id']}"

    async def guest(self) -> Found:
        return self.guests.state_of(self.server_id)

    async def start_endless_retype(self) -> None:
        async def is_copying() -> object:
            return (await self.guest()).mirrors

        self.guests.mirror_s = math.inf
        await self.cinder.admin.act(self.volume, "os-retype", **TO_LOCAL)
        await eventually(is_copying)

    async def uses_only(self, volume: Any, *others: Any) -> Any:
        """Check that the running guest uses a volume's disk, and that nothing is left over."""

        async def runs() -> bool:
            return (await self.guest()).phase is Phase.RUNNING

        await self.admin.becomes(self.server_id, "ACTIVE")
        await eventually(runs)
        volume, *others = [await self.cinder.look(entry) for entry in (volume, *others)]
        disks = self.local.disks | self.cinder.driver.disks
        assert disks.keys() == {entry["provider_id"] for entry in (volume, *others)}
        assert [entry["status"] for entry in (volume, *others)] == ["in-use"] + ["available"] * len(
            others
        )
        (attachment,) = volume["attachments"]
        (uri,) = self.guests.uris_of(self.server_id)
        assert disks[volume["provider_id"]].exports == {attachment["attachment_id"]}
        assert attachment["attachment_id"] in uri
        shown = await self.admin.at("2.89").get(self.path(volume))
        assert shown["attachment_id"] == attachment["attachment_id"]
        return volume


@pytest.fixture
async def scene(tmp_path: Path) -> AsyncIterator[Scene]:
    for name in ("cinder", "nova"):
        (tmp_path / name).mkdir()
    async with (
        cinder(tmp_path / "cinder") as volumes,
        nova(tmp_path / "nova", volumes=volumes.volumes) as servers,
    ):
        await volumes.start("host1", local := Disks("local", is_shared=False), is_default=False)
        await volumes.admin.kind("local", volume_backend_name="local")
        guests, admin = (
            await servers.simulate(),
            replace(servers.admin, name=volumes.admin.project_id),
        )
        volume = await volumes.admin.make("volume", size=1)
        await volumes.admin.do(
            "POST", f"volumes/{volume['id']}/action", {"os-set_bootable": {"bootable": True}}
        )
        root = {"source_type": "volume", "uuid": volume["id"], "boot_index": 0}
        server_id = await admin.create(block_device_mapping_v2=[root])
        await admin.becomes(server_id, "ACTIVE")
        yield Scene(servers, volumes, local, guests, admin, server_id, volume)


def repeat_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run each step and undo twice, as happens if control dies before it records the outcome."""
    run_step = base.run_step

    async def twice(*args: Any, **kwargs: Any) -> Any:
        await run_step(*args, **kwargs)
        return await run_step(*args, **kwargs)

    monkeypatch.setattr(base, "run_step", twice)


async def test_an_attached_volume_is_retyped_and_migrated(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    admin, volume = scene.cinder.admin, scene.volume
    await admin.act(volume, "os-retype", **TO_LOCAL)
    moved = await scene.uses_only(volume)
    assert (moved["volume_type"], moved["migration_status"]) == ("local", "success")
    assert moved["provider_id"] in scene.local.disks
    repeat_steps(monkeypatch)
    await admin.act(volume, "os-retype", new_type="__DEFAULT__")
    await admin.act(volume, "os-migrate_volume", host="host1@simulated")
    assert (await scene.uses_only(volume))["provider_id"] in scene.cinder.driver.disks


async def test_an_administrator_swaps_a_volume_for_a_larger_one(scene: Scene) -> None:
    admin, old = scene.admin, scene.volume
    new = await scene.cinder.admin.make("volume", size=2)
    foreign = await (await scene.cinder.member()).make("volume", size=1)

    def to(volume: Any) -> object:
        return {"volumeAttachment": {"volumeId": volume["id"]}}

    await replace(admin, roles=("member", "reader")).refused(403, "PUT", scene.path(old), to(new))
    assert "could not be found" in await admin.refused(400, "PUT", scene.path(old), to(foreign))
    await admin.do("PUT", scene.path(old), to(new))
    await scene.uses_only(new, old, foreign)
    assert list((await scene.guest()).sizes_bytes.values()) == [2 * 2**30]
    assert "same size or larger" in await admin.refused(400, "PUT", scene.path(new), to(old))

    await admin.do("POST", scene.path(new).rpartition("/")[0], to(old), 200)
    await base.wait_for_sagas(scene.nova.compute, scene.server_id)
    scene.guests.crash(scene.server_id)

    async def restarted() -> object:
        return (await scene.guest()).devices and scene.guests.serials_of(scene.server_id)

    first, second = await eventually(restarted)
    assert first == old["id"][:20] != second
    await admin.act(scene.server_id, "reboot", {"type": "HARD"})
    await admin.becomes(scene.server_id, "ACTIVE")
    assert scene.guests.serials_of(scene.server_id) == [new["id"][:20], old["id"][:20]]


async def test_a_swap_can_encrypt_but_not_decrypt(scene: Scene) -> None:
    await encrypted_type(scene.cinder)
    plain, secret = (
        scene.volume,
        await scene.cinder.admin.make("volume", size=1, volume_type="luks"),
    )
    await scene.admin.do("PUT", scene.path(plain), {"volumeAttachment": {"volumeId": secret["id"]}})
    await scene.uses_only(secret, plain)
    back = {"volumeAttachment": {"volumeId": plain["id"]}}
    assert "is encrypted" in await scene.admin.refused(400, "PUT", scene.path(secret), back)


async def test_a_swap_does_not_overwrite_a_volume_that_a_client_uses(scene: Scene) -> None:
    await scene.cinder.admin.kind("shared", multiattach="<is> True")
    shared = await scene.cinder.admin.make("volume", size=1, volume_type="shared")
    await scene.cinder.volumes.attach(attachment := Attachment(shared["id"]))
    await scene.cinder.volumes.complete(attachment.id)
    body = {"volumeAttachment": {"volumeId": shared["id"]}}
    assert "available" in await scene.admin.refused(400, "PUT", scene.path(scene.volume), body)


@pytest.mark.parametrize("fault", ["back end", "mirror", "guest"])
async def test_a_failed_migration_leaves_the_guest_on_the_old_disk(
    scene: Scene, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    admin, volume = scene.cinder.admin, scene.volume
    repeat_steps(monkeypatch)
    if fault == "guest":
        await scene.start_endless_retype()
        await admin.act(volume, "os-reset_status", 400, status="available")
        await admin.refused(400, "POST", "snapshots", {"snapshot": {"volume_id": volume["id"]}})
        await scene.admin.refused(409, "POST", f"servers/{scene.server_id}/action", {"pause": None})
        scene.guests.crash(scene.server_id)
    else:
        scene.local.failure = "the disk burns" if fault == "back end" else ""
        scene.guests.mirror_failure = "the disk burns"
        await admin.act(volume, "os-retype", **TO_LOCAL)
        await scene.admin.becomes(scene.server_id, "ACTIVE")
        scene.cinder.agents["host1@local"].cancel()
        scene.local.failure = ""
        await scene.cinder.volumes.write(SYSTEM, lambda tx: tx.update(model.tasks, retry_ms=0))
        await scene.cinder.start("host1", scene.local, is_default=False)
    stayed = await scene.uses_only(volume)
    assert (stayed["volume_type"], stayed["migration_status"]) == ("__DEFAULT__", "error")
    assert ("guest stopped" if fault == "guest" else "the disk burns") in await admin.reason(volume)


async def test_deleting_the_server_ends_a_migration(scene: Scene) -> None:
    await scene.start_endless_retype()
    await scene.admin.do("DELETE", f"servers/{scene.server_id}", status=204)
    await scene.admin.becomes(scene.server_id, "DELETED")
    volume = await scene.cinder.look(scene.volume)
    assert (volume["status"], volume["provider_id"]) == ("available", volume["id"])
    assert not scene.local.disks


async def test_an_older_agent_is_neither_sampled_nor_asked_to_swap(scene, monkeypatch):
    async def is_skipped():
        return not await scene.nova.compute.read(SYSTEM, live_hosts)

    assert not await is_skipped()
    monkeypatch.setattr("compute.declaration.announcement_in", lambda _: announcement_in({}))
    scene.guests.crash(scene.server_id)  # causes a report
    await eventually(is_skipped)
    action = f"volumes/{scene.volume['id']}/action"
    refusal = await scene.cinder.admin.refused(409, "POST", action, {"os-retype": TO_LOCAL})
    assert "Volume swaps need Atoll 0.3.0. Node host1 runs 0.2.0 or older" in refusal


async def test_refused_and_orphaned_migrations_change_nothing(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def has_old_agent() -> bool:
        return not (await scene.nova.compute.read(SYSTEM, hosts.get, "host1"))["facts"][
            "can_mirror_disks"
        ]

    admin, volumes, volume = scene.cinder.admin, scene.cinder.volumes, scene.volume
    monkeypatch.setattr("compute.agent.agent.DiskMirrorer", int)
    scene.guests.crash(scene.server_id)  # causes a report
    await eventually(has_old_agent)
    action = f"volumes/{volume['id']}/action"
    assert "cannot swap volumes" in await admin.refused(
        409, "POST", action, {"os-retype": TO_LOCAL}
    )
    assert (await scene.uses_only(volume))["migration_status"] is None

    monkeypatch.setattr(live_migration, "ATTACH_MS_MAX", -1)
    monkeypatch.setattr(volumes, "swap", lambda *_: trio.sleep(0))  # control dies at this point
    await admin.act(volume, "os-retype", **TO_LOCAL)
    assert (await scene.cinder.look(volume))["status"] == "retyping"
    await volumes.end_states()
    assert (await scene.uses_only(volume))["migration_status"] == "error"


async def test_a_server_cannot_use_the_private_volume_type_of_another_project(scene: Scene) -> None:
    private = {"name": "private", "os-volume-type-access:is_public": False}
    await scene.cinder.admin.do("POST", "types", {"volume_type": private})
    root = {"source_type": "blank", "volume_size": 1, "boot_index": 0, "volume_type": "private"}
    server = {
        "name": "web",
        "flavorRef": "1",
        "networks": "none",
        "block_device_mapping_v2": [root],
    }
    alice = scene.nova.alice.at("2.67")
    assert "private could not be found" in await alice.refused(
        400, "POST", "servers", {"server": server}
    )


def test_no_guest_starts_or_resumes_before_control_has_decided_a_swap() -> None:
    old = Disk(id=new_id(), uri="nbd+unix:///old?socket=/s")
    new = replace(old, uri="nbd+unix:///new?socket=/s")
    undecided = guest(replace(old, swap_uri=new.uri))
    assert plan(undecided, Found(phase=Phase.DEAD, starts=1), 0) == []
    for phase in (MirrorPhase.SYNCED, MirrorPhase.FAILED):
        mirrors = {old.id: Mirror(target=mirror_key(new.uri), phase=phase)}
        paused = Found(phase=Phase.PAUSED, starts=1, devices=frozenset([old.id]), mirrors=mirrors)
        assert plan(undecided, paused, 0) == []
        assert plan(guest(new), paused, 0) == [EndMirror(new, switches=True)]
        assert plan(guest(old), paused, 0) == [EndMirror(old, switches=False)]
