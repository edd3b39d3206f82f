"""Images become bases and volumes, and volumes become images."""

import gzip
import socket
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.failures import Failure
from atoll.sql.transaction import SYSTEM
from atoll.world import real_world
from tests.volume.cinder import HOST, Attachment, Cinder, Source, pieces
from tests.volume.disk_rigs import MIB, new_id
from volume import model
from volume.agent.images import ImageTransfers
from volume.agent.qemu_img import UnconfinedError, run_confined, to_raw
from volume.driver.interface import DriverError
from volume.protocol import Import
from volume.service import image_cache, uploads

pytestmark = pytest.mark.slow
STORY = b"once upon a time"


async def uploaded(cloud: Cinder) -> None:
    with trio.fail_after(60):
        await cloud.volumes.until(lambda tx: not tx.where(model.uploads) or None)


async def test_an_image_is_converted_once_and_its_base_goes_with_it(cloud: Cinder) -> None:
    alice, disks = cloud.admin, cloud.driver.disks
    late, early = await cloud.image(STORY), await cloud.image(b"early", atoll_base="true")
    await cloud.volumes.keep_bases()
    await alice.until(f"image-bases/{early}", lambda found: found[0]["status"] == "available")
    assert [one.begins for one in disks.values()] == [b"early"]
    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(cloud.volumes.create, new_id(), alice.project_id, Source(late), 1)
    assert len(disks) == 5
    for image_id in (late, early):
        await cloud.cloud.admin_of("image").ask("DELETE", f"/v2/images/{image_id}")
    await cloud.volumes.keep_bases()
    await cloud.rest()
    assert [one.begins for one in disks.values()] == [STORY] * 3


async def test_bases_are_a_cache_with_a_limit(cloud: Cinder) -> None:
    admin, cloud.volumes.bases_bytes_max = cloud.admin, 3 * len(STORY)

    async def cached() -> set[str]:
        await cloud.rest()
        await cloud.volumes.keep_bases()
        return {one["image_id"] for one in await admin.get("image-bases")}

    pinned = await cloud.image(STORY, atoll_base="true")
    first, second, third = [await cloud.image(STORY) for _ in range(3)]
    for image_id in (pinned, first, second, first, third):
        cloud.cloud.clock.ahead_s += 1
        asked = {"image_base": {"image_id": image_id, "host": HOST}}
        await admin.do("POST", "image-bases", asked, 202)
    assert await cached() == {pinned, first, third}
    cloud.volumes.bases_bytes_max = 0
    assert await cached() == {pinned, third}
    await admin.do("DELETE", f"image-bases/{third}", status=202)
    assert await cached() == {pinned}
    assert len(cloud.driver.disks) == 1


async def test_a_conversion_that_failed_tells_why_and_is_tried_again(cloud: Cinder) -> None:
    image_id = await cloud.image(STORY)
    cloud.driver.failure = "the disk burns"
    volume = await cloud.admin.make("volume", size=1, imageRef=image_id)
    assert await cloud.admin.reason(volume) == "create volume: the disk burns"
    cloud.driver.failure = ""
    assert (await cloud.admin.make("volume", size=1, imageRef=image_id))["status"] == "available"


async def test_a_volume_becomes_an_image_and_a_volume_again(cloud: Cinder) -> None:
    alice = cloud.admin
    volume = await alice.make("volume", size=1, imageRef=await cloud.image(STORY, os_distro="a"))
    for disk_format in ("qcow2", "vmdk", "vdi", "vhd", "vhdx"):
        body = await alice.act(
            volume, "os-volume_upload_image", image_name="a", disk_format=disk_format
        )
        await uploaded(cloud)
        volume = await alice.make("volume", size=1, imageRef=body["image_id"])
        assert (await cloud.disk(volume)).begins == STORY
    assert volume["volume_image_metadata"]["os_distro"] == "a"
    cloud.driver.failure = "the disk burns"
    body = await alice.act(volume, "os-volume_upload_image", image_name="lost")
    await uploaded(cloud)
    assert await alice.reason(volume) == "copy volume to image: the disk burns"
    assert (await cloud.look(volume))["status"] == "available"
    assert not await cloud.volumes.images.existing([body["image_id"]])
    assert not list(cloud.context.data.glob("*.scratch/*"))


async def test_a_disk_that_outgrew_its_volume_becomes_no_truncated_image(cloud: Cinder) -> None:
    alice = cloud.admin
    volume = await alice.make("volume", size=1)
    (await cloud.disk(volume)).size_bytes *= 2  # as an extension can that is recorded as failed
    body = await alice.act(volume, "os-volume_upload_image", image_name="half")
    await uploaded(cloud)
    assert not await cloud.volumes.images.existing([body["image_id"]])
    assert "Extend the volume to 2 GiB" in await alice.reason(volume)


async def test_a_copy_of_a_servers_own_volume_becomes_an_image(cloud: Cinder) -> None:
    project_id, volumes, root, copy = cloud.admin.project_id, cloud.volumes, new_id(), new_id()
    await volumes.create(root, project_id, Source(), 1, is_hidden=True)
    cloud.driver.disks[root].begins = STORY
    await volumes.attach(place := Attachment(root))
    await volumes.complete(place.id)
    await volumes.create(copy, project_id, Source(volume_id=root), 1, is_hidden=True)
    formats = {"disk_format": "qcow2", "container_format": "bare"}
    image_id, orphan_id = [await volumes.images.create(project_id, formats) for _ in range(2)]
    for _ in range(2):
        await volumes.become_image(copy, image_id)
    await uploaded(cloud)
    again = await cloud.admin.make("volume", size=1, imageRef=image_id)
    assert (await cloud.disk(again)).begins == STORY
    assert copy not in cloud.driver.disks

    await volumes.write(SYSTEM, uploads.begin, again["id"], orphan_id, "qcow2")  # and control dies
    cloud.cloud.clock.ahead_s = 27
    await volumes.end_states()
    assert (await cloud.look(again))["status"] == "available"
    assert not await volumes.images.existing([orphan_id])


@pytest.mark.process
async def test_the_agent_takes_nobodys_word_for_an_image(cloud: Cinder, tmp_path: Path) -> None:
    context, scratch = cloud.context, tmp_path / "scratch"
    imaging = ImageTransfers(cloud.driver, context.bus, context.store, scratch, real_world())

    async def made(name: str, command: str) -> bytes:
        await trio.run_process(["qemu-img", *command.split()], cwd=tmp_path)
        return (tmp_path / name).read_bytes()

    async def take(content: bytes, **body: Any) -> None:
        await context.store.service("image").write("any", "one", pieces(content))
        sizes = {"size_bytes": 4 * MIB, "image_size_bytes": len(content)}
        body = {"is_raw": False, "is_wrapped": False, **sizes, **body}
        await imaging.import_copy(
            Import(disk_id=new_id(), image_id="", place=("any", "one"), **body)
        )

    (tmp_path / "raw").write_bytes(STORY * 32)
    good = await made("good", "convert -f raw -O qcow2 raw good")
    for content, body, reason in (
        (await made("a", "create -q -f qcow2 -F raw -b raw a"), {}, "backing file"),
        (await made("a", "create -q -f qcow2 -o data_file=b a 1M"), {}, "another file"),
        (await made("a", "create -q -f vmdk -o subformat=monolithicFlat a 1M"), {}, "other files"),
        (await made("a", "create -q -f qcow2 a 1T"), {}, "larger than the volume"),
        (await made("a", "convert -f raw -O qcow2 good a"), {}, "another format inside"),
        (good, {"is_raw": True}, "another format inside"),
        (gzip.compress(bytes(9 * MIB)), {"is_wrapped": True}, "bytes"),
    ):
        with pytest.raises((DriverError, Failure), match=reason):
            await take(content, **body)
    await take(gzip.compress(good), is_wrapped=True)
    assert [one.begins for one in cloud.driver.disks.values()] == [STORY * 32]
    assert not list(scratch.iterdir())


async def test_bytes_from_outside_the_store_must_have_their_hash(cloud: Cinder) -> None:
    image = await cloud.volumes.images.get(cloud.admin.project_id, await cloud.image(STORY))
    for digest, status in ((("sha512", "other"), "error"), (image.digest, "available")):
        await cloud.volumes.write(
            SYSTEM, image_cache.prepare, replace(image, location=None, digest=digest)
        )
        await cloud.rest()
        assert (await cloud.admin.get(f"image-bases/{image.id}"))[0]["status"] == status


@pytest.mark.sandbox
@pytest.mark.process
async def test_a_conversion_sees_its_folder_alone(tmp_path: Path) -> None:
    (folder := tmp_path / "job").mkdir()
    await run_confined("sh", "-c", "ls / > seen", folder=folder, size_bytes_max=MIB)
    assert set((folder / "seen").read_text().split()) <= {"bin", "job", "lib", "lib64", "usr"}
    with pytest.raises(DriverError):
        await run_confined("truncate", "-s", "2M", "large", folder=folder, size_bytes_max=MIB)


@pytest.mark.sandbox
@pytest.mark.parametrize("has_namespaces", [True, False])
async def test_a_conversion_reaches_no_file_and_no_network(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_namespaces: bool
) -> None:
    if not has_namespaces:
        monkeypatch.setattr("volume.agent.qemu_img._JAIL", "exit 1")
    (folder := tmp_path / "job").mkdir()
    (tmp_path / "other").write_bytes(STORY * 32)
    tmp_path.chmod(0o755)
    await trio.run_process(["qemu-img", "convert", "-O", "qcow2", "../other", "image"], cwd=folder)
    try:
        await to_raw(folder / "image", "qcow2", folder / "disk", MIB)
    except UnconfinedError as error:
        pytest.skip(str(error))
    assert (folder / "disk").read_bytes() == STORY * 32
    with socket.create_server(("127.0.0.1", 0)) as server:
        for line in ("cat ../other", f": </dev/tcp/127.0.0.1/{server.getsockname()[1]}"):
            await trio.run_process(["bash", "-c", line], cwd=folder)
            with pytest.raises(DriverError):
                await run_confined("bash", "-c", line, folder=folder, size_bytes_max=MIB)
