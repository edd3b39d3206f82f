"""Bytes arrive whole or not at all, and what fails leaves nothing behind."""

import gzip
import hashlib
import random
from collections.abc import AsyncGenerator
from typing import Any

import pytest
import trio
from starlette.requests import ClientDisconnect

from atoll.sql.transaction import SYSTEM
from atoll.web.operations import Operations
from identity.service.limits import set_of_project
from image.protocol import Part
from image.service import locations, uploads
from image.service.images import SAVING
from tests.identity.identity_cloud import IdentityCloud, Person
from tests.image.disk_images import DISK, converted, ova
from tests.image.image_calls import BINARY, DATA, bring, create, nothing_is_left, upload
from tests.storage.wrong_clocks import add_peer_to_cloud

DIRECT = {"name": "glance-direct"}
PART = 5 * 2**20


async def stream(person: Person, image: Any, body: AsyncGenerator[bytes]) -> int:
    ask = Operations({"image": person.app}).ask
    headers = {name.lower(): value for name, value in BINARY.items()}
    answer = await ask(
        "image", "PUT", image["file"], token=person.token, body=body, headers=headers
    )
    return answer.status


@pytest.mark.process
async def test_a_refused_upload_leaves_nothing(cloud: IdentityCloud, guest: Person) -> None:
    image, good = await create(guest, disk_format="qcow2"), converted("qcow2")
    for data, headers, status, reason in (
        (converted("qcow2", "-B", "disk", "-F", "raw"), {}, 400, "backing file"),
        (b"<html>Not Found</html>", {}, 400, "is raw"),
        (good, {"content_md5": "0" * 32}, 400, "checksum is wrong"),
        (good, {"x_openstack_image_size": "7"}, 400, "more than the announced"),
        (good, {"x_openstack_image_size": "7000000"}, 400, "not 7000000"),
        (good, {"x_openstack_image_size": "70000000"}, 413, "16777216"),
        (good[:24] + (2**25).to_bytes(8) + good[32:], {}, 413, "16777216"),
        (gzip.compress(bytes(2**20)) * 5000, {}, 413, "8388608"),
        (good, {"x_image_meta_store": "web"}, 400, "No store"),
    ):
        answer = await upload(guest, image, data, **headers)
        assert (answer.status, reason in answer.json["message"]) == (status, True), answer
        assert (await guest.get(image["self"]))["status"] == "queued"
        await nothing_is_left(cloud)
    assert (await upload(guest, image, good)).status == 204


@pytest.mark.process
async def test_the_bytes_say_what_an_image_is(cloud: IdentityCloud, guest: Person) -> None:
    for data, disk, container in (
        (gzip.compress(converted("qcow2")), "qcow2", "compressed"),
        (ova(), "vmdk", "ova"),
    ):
        image = await create(guest, disk_format=None, ovf_name="mine")
        assert (await upload(guest, image, data)).status == 204
        image = await guest.get(image["self"])
        assert (image["disk_format"], image["container_format"]) == (disk, container)
        assert image["virtual_size"] == len(DISK)
        assert (await guest.ask("GET", image["file"])).body == data
    assert (image["ovf_vcpus"], image["ovf_name"]) == ("2", "mine")

    async def volume() -> AsyncGenerator[bytes]:
        yield ova()

    image = await create(guest)
    await cloud.apps["image"].state.upload("demo", image["id"], volume())
    assert (await guest.get(image["self"]))["container_format"] == "bare"


async def test_a_form_with_one_file(guest: Person) -> None:
    image, kind = await create(guest), {"Content-Type": "multipart/form-data; boundary=x"}
    field = b'--x\r\nContent-Disposition: form-data; name="a"%b\r\n\r\n%b\r\n'
    other, file = field % (b"", b"text"), field % ('; filename="büro"'.encode(), DATA)
    for wrong in (file, other + b"--x--", 2 * file + b"--x--"):
        assert (await guest.ask("PUT", image["file"], wrong, kind)).status == 400
    assert (await guest.ask("PUT", image["file"], other + file + b"--x--", kind)).status == 204
    assert (await guest.get(image["self"]))["name"] == "büro"
    assert (await guest.ask("GET", image["file"])).body == DATA


async def test_ranges_and_no_bytes(guest: Person) -> None:
    image, empty = await create(guest), await create(guest)
    await upload(guest, image)
    answer = await guest.ask("GET", image["file"], headers={"Range": "bytes=-9"})
    assert (answer.status, answer.body) == (206, DATA[-9:])
    assert (await guest.ask("GET", image["file"], headers={"Range": "bytes=999999-"})).status == 416
    await upload(guest, empty, b"")
    assert (await guest.do("GET", empty["file"], status=200)).body == b""


async def test_a_cut_a_rival_and_a_deletion(
    cloud: IdentityCloud, guest: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def cut() -> AsyncGenerator[bytes]:
        yield DISK
        assert (await upload(guest, image)).status == 409
        raise ClientDisconnect

    async def deleted(wait_s: float) -> AsyncGenerator[bytes]:
        yield DISK
        await guest.do("DELETE", image["self"])
        await trio.sleep(wait_s)

    image = await create(guest)
    with pytest.raises(ClientDisconnect):
        await stream(guest, image, cut())
    await nothing_is_left(cloud)
    assert await stream(guest, image, deleted(0)) == 410
    monkeypatch.setattr("image.service.transfers.RENEWAL_INTERVAL_S", 0.05)
    image = await create(guest)
    assert await stream(guest, image, deleted(3600)) == 410
    await nothing_is_left(cloud, of_parts=False)  # those of a whole object are the keeper's


async def test_the_duty_deletes_what_a_cancelled_upload_left(
    cloud: IdentityCloud, guest: Person
) -> None:
    async def store_part(part: Part) -> None:
        multipart = data.account.multipart("data", part.name)
        await multipart.write(part.upload_id, part.number, chunks())
        scope.cancel()

    async def chunks() -> AsyncGenerator[bytes]:
        yield DISK

    image, data = await create(guest), cloud.apps["image"].state.data
    with trio.CancelScope() as scope:
        await data.assemble(SYSTEM, image["id"], len(DISK), store_part)
    assert scope.cancelled_caught
    assert (await guest.get(image["self"]))["status"] == "queued"
    assert await data.runner.read(SYSTEM, locations.garbage, data.host, image["id"])
    await data.clean()
    await nothing_is_left(cloud)


async def test_an_upload_whose_process_died(cloud: IdentityCloud, guest: Person) -> None:
    async def chunks() -> AsyncGenerator[bytes]:
        yield DATA

    image, data = await create(guest), cloud.apps["image"].state.data
    location = data.new_location(image["id"], "store")
    await data.runner.write(SYSTEM, uploads.claim, location, SAVING, {})
    await data.account.write("data", location["id"], chunks())
    await data.clean()
    assert (await upload(guest, image)).status == 409
    cloud.clock.ahead_s = 100
    await data.clean()
    await nothing_is_left(cloud)
    assert (await upload(guest, image)).status == 204


async def test_parts_come_in_any_order_and_whole(guest: Person) -> None:
    image, data = await create(guest), random.Random(3).randbytes(PART + 9)
    parts, sizes = f"{image['self']}/parts", {"size": len(data), "part_size": PART}
    await guest.do("POST", parts, sizes, 200)
    await guest.do("POST", parts, {"size": 7}, 409)
    assert (await upload(guest, image, data[PART:], "parts/2")).status == 204
    for wrong, to, headers in (
        (bytes(9), "parts/2", {"content_md5": "0" * 32}),
        (bytes(8), "parts/2", {"content_length": "9"}),
        (bytes(9), "parts/1", {}),
        (bytes(9), "parts/3", {}),
    ):
        assert (await upload(guest, image, wrong, to, **headers)).status == 400
    await guest.do("POST", f"{image['self']}/import", {"method": DIRECT}, 409)
    assert (await guest.do("POST", parts, sizes, 200)).json["missing"] == [1]
    assert (await upload(guest, image, data[:PART], "parts/1")).status == 204
    checksum = f"sha256:{hashlib.sha256(data).hexdigest()}"
    assert await bring(guest, image, DIRECT | {"checksum": checksum}) == ""
    assert (await guest.get(image["self"]))["os_hash_value"] == hashlib.sha512(data).hexdigest()
    assert (await guest.ask("GET", image["file"])).body == data
    await guest.do("DELETE", parts, status=409)


async def test_parts_that_are_given_up_go(cloud: IdentityCloud, guest: Person) -> None:
    image, data = await create(guest), cloud.apps["image"].state.data

    async def begin() -> None:
        await guest.do("POST", f"{image['self']}/parts", {"size": len(DATA)}, 200)
        assert (await upload(guest, image, DATA, "parts/1")).status == 204

    await begin()
    await guest.do("DELETE", f"{image['self']}/parts")
    await nothing_is_left(cloud)
    await begin()
    for days, status in ((6, "uploading"), (8, "queued")):
        cloud.clock.ahead_s = days * 86_400
        await data.clean()
        cloud.clock.ahead_s = 0
        assert (await guest.get(image["self"]))["status"] == status
    await begin()
    await guest.do("DELETE", image["self"])
    await nothing_is_left(cloud)


async def test_quotas(cloud: IdentityCloud, guest: Person) -> None:
    limits = {"count_total": 3, "count_uploading": 1, "size_total": 1, "stage_total": 1}
    await cloud.identity.write(
        set_of_project, "image", "demo", {f"image_{k}": v for k, v in limits.items()}
    )
    first, second, third = [await create(guest) for _ in range(3)]
    await guest.do("POST", "/v2/images", {}, 413)
    assert (await upload(guest, first, DATA * 3)).status == 204
    assert (await upload(guest, second, DATA * 2)).status == 413
    await guest.do("POST", f"{second['self']}/parts", {"size": 2**21}, 413)
    assert (await upload(guest, second, DATA * 2, "stage")).status == 204
    assert "image_count_uploading" in (await upload(guest, third, b"x")).json["message"]
    assert "image_size_total" in await bring(guest, second, DIRECT)
    used = (await guest.get("/v2/info/usage"))["usage"]
    assert used == {f"image_{name}": {"limit": n, "usage": n} for name, n in limits.items()}
    await guest.do("DELETE", first["self"])
    assert await bring(guest, second, DIRECT) == ""


async def test_one_fast_clock_keeps_uploaded_parts(cloud, guest, monkeypatch):
    image, data = await create(guest), cloud.apps["image"].state.data
    await guest.do("POST", f"{image['self']}/parts", {"size": len(DATA)}, 200)
    assert (await upload(guest, image, DATA, "parts/1")).status == 204
    add_peer_to_cloud(data.store, cloud.clock, monkeypatch)
    cloud.clock.ahead_s = 8 * 86_400
    await data.clean()
    cloud.clock.ahead_s = 0
    assert (await guest.get(image["self"]))["status"] == "uploading"


async def test_one_slow_clock_keeps_the_parts_that_it_has_dated(cloud, guest, monkeypatch):
    data = cloud.apps["image"].state.data
    add_peer_to_cloud(data.store, cloud.clock, monkeypatch, peers=2, peers_ahead_s=8 * 86_400)
    image = await create(guest)
    await guest.do("POST", f"{image['self']}/parts", {"size": len(DATA)}, 200)
    assert (await upload(guest, image, DATA, "parts/1")).status == 204
    await data.clean()
    assert (await guest.get(image["self"]))["status"] == "uploading"
