"""Imports, several stores, the cache and the catalogue."""

import hashlib
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from atoll.failures import ConflictError, InvalidError, UnavailableError
from atoll.sql.transaction import SYSTEM
from atoll.world import wall_s
from image.declaration import SERVICE
from image.protocol import CONTAINER, Part
from image.service import locations
from image.service.catalog import Entry, read_catalog
from image.settings import ImageSettings
from image.stores.downloader import check_url
from tests.identity.identity_cloud import IdentityCloud, Person, open_cloud
from tests.image.disk_images import converted
from tests.image.image_calls import DATA, bring, create, ended, nothing_is_left, until, upload
from tests.image.store_contract import pieces
from tests.image.web_server import WebServer

DIRECT, COPY = {"name": "glance-direct"}, {"name": "copy-image"}
SHA256 = hashlib.sha256(DATA).hexdigest()


def download(url: str, **more: str) -> dict[str, str]:
    return {"name": "web-download", "uri": url, **more}


async def cached(admin: Person) -> set[str]:
    shown = await until(admin, "/v2/cache", lambda shown: not shown["queued_images"])
    return {one["image_id"] for one in shown["cached_images"]}


@pytest.mark.process
async def test_web_download(cloud: IdentityCloud, guest: Person, web: WebServer) -> None:
    image, url = await create(guest), web.put("disk", DATA)
    for method, reason in (
        (download(f"{web.url}/none"), "answered 404"),
        (download(web.put("loop", "/loop")), "redirected"),
        (download(web.put("other", converted("qcow2"))), "is qcow2"),
        (download(url, checksum="sha256:" + "0" * 64), "checksum is wrong"),
    ):
        assert reason in await bring(guest, image, method)
        shown = await guest.get(image["self"])
        assert (shown["status"], shown["os_glance_failed_import"]) == ("queued", "store")
        await nothing_is_left(cloud, of_parts=False)
    for method in (download("disk"), download(url, checksum="sha256:1"), DIRECT | {"uri": url}):
        await guest.do("POST", f"{image['self']}/import", {"method": method}, 400)
    for web.has_ranges, web.cuts in ((True, 3), (False, 1)):
        image = await create(guest)
        assert await bring(guest, image, download(web.put("moved", url))) == ""
        assert ((await guest.ask("GET", image["file"])).body, web.cuts) == (DATA, 0)


def from_region(region: str, image: Any) -> dict[str, str]:
    return {"name": "glance-download", "glance_region": region, "glance_image_id": image["id"]}


async def test_a_copy_of_what_the_user_may_download(
    cloud: IdentityCloud, admin: Person, guest: Person
) -> None:
    region = (await cloud.admin.get("/v3/regions"))["regions"][0]["id"]
    image = await create(guest, disk_format="iso")
    secret, public = await create(admin), await create(admin, visibility="public", hw_a="1", b="2")
    assert "not active" in await bring(guest, image, from_region(region, public))
    for one in (secret, public):
        await upload(admin, one)
    assert "answered 404" in await bring(guest, image, from_region(region, secret))
    assert "no public endpoint" in await bring(guest, image, from_region("none", public))
    assert await bring(guest, image, from_region(region, public)) == ""
    shown = await guest.get(image["self"])
    assert (shown["disk_format"], shown["hw_a"], "b" in shown) == ("raw", "1", False)
    assert (await guest.ask("GET", image["file"])).body == DATA


async def test_a_copy_from_another_region(
    cloud: IdentityCloud, guest: Person, web: WebServer
) -> None:
    (service,) = (await cloud.admin.get("/v3/services?type=image"))["services"]
    endpoint = {"service_id": service["id"], "interface": "public", "region_id": "far"}
    await cloud.admin.do("POST", "/v3/regions", {"region": {"id": "far"}}, 201)
    await cloud.admin.do("POST", "/v3/endpoints", {"endpoint": endpoint | {"url": web.url}}, 201)
    image = await create(guest)
    far = {"status": "active", "size": len(DATA), "os_hash_algo": "sha256", "os_hash_value": SHA256}
    web.files[image["file"]] = web.put("mirror", DATA)
    for told, reason in (
        ([], "not active"),
        (far | {"hw_a": 1}, "hw_a"),
        (far | {"os_hash_value": "0" * 64}, "checksum is wrong"),
        (far, ""),
    ):
        web.files[image["self"]] = json.dumps(told).encode()
        assert reason in await bring(guest, image, from_region("far", image))
    assert (await guest.ask("GET", image["file"])).body == DATA
    assert (web.tokens[image["file"]], web.tokens["/mirror"]) == (guest.token, None)


async def test_a_signature_is_not_taken_on_trust(guest: Person, web: WebServer) -> None:
    image = await create(guest, img_signature="c2lnbmVk")
    assert (await upload(guest, image)).status == 400
    assert "no key manager" in await bring(guest, image, download(web.put("disk", DATA)))


async def test_a_disk_from_a_host_goes_to_the_default_store(
    cloud: IdentityCloud, admin: Person
) -> None:
    state, image = cloud.apps["image"].state, await create(admin)
    data = replace(state.data, settings=replace(state.settings, default_store="folder"))
    asked: list[Part] = []

    async def store_part(part: Part) -> None:
        multipart = data.account.multipart(CONTAINER, part.name)
        await multipart.write(part.upload_id, part.number, pieces(DATA[part.start : part.stop]))

    async def stay_silent(part: Part) -> None:
        asked.append(part)
        raise UnavailableError("The host does not answer.")

    with pytest.raises(UnavailableError):
        await data.assemble(SYSTEM, image["id"], len(DATA), stay_silent)
    with pytest.raises(ConflictError):
        await store_part(asked[0])
    await nothing_is_left(cloud)
    await data.assemble(SYSTEM, image["id"], len(DATA), store_part)
    assert (await admin.get(image["self"]))["stores"] == "folder"
    assert await data.account.list(CONTAINER) == []

    container, name = await state.relay(image["id"], 5, 50)  # to a host that dies
    (piece,) = await data.account.list(container)
    cloud.clock.ahead_s = piece.modified_s - wall_s(data.world.clock)  # the store has its own
    await data.clean()
    async with data.account.read(container, name) as opened:
        assert b"".join([bytes(chunk) async for chunk in opened.chunks]) == DATA[5:50]
    cloud.clock.ahead_s += 7200
    await data.clean()
    assert await data.account.list(container) == []


async def test_a_task_makes_an_image(admin: Person, guest: Person, web: WebServer) -> None:
    told = {"import_from": web.put("disk", DATA), "image_properties": {"name": "n"}}
    task = (await admin.do("POST", "/v2/tasks", {"type": "import", "input": told}, 201)).json
    task = await until(admin, task["self"], lambda shown: shown["result"])
    assert (await admin.get(f"/v2/images/{task['result']['image_id']}"))["size"] == len(DATA)
    assert (await admin.get("/v2/tasks?status=success"))["tasks"] == [task]
    assert (await guest.get("/v2/tasks"))["tasks"] == []
    await guest.do("GET", task["self"], status=404)


async def test_a_deletion_ends_an_import(
    cloud: IdentityCloud, guest: Person, web: WebServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("image.service.transfers.RENEWAL_INTERVAL_S", 0.05)
    image, body = await create(guest), {"method": download(web.put("disk", DATA))}
    web.is_open.clear()
    await guest.do("POST", f"{image['self']}/import", body, 202)
    await guest.do("POST", f"{image['self']}/import", body, 409)
    await until(guest, image["self"], lambda _: web.asked)
    await guest.do("DELETE", image["self"])
    await nothing_is_left(cloud)


async def test_an_import_outlives_its_process(tmp_path: Path, web: WebServer) -> None:
    settings = {f"image.{name}": value for name, value in web.rules.items()}
    web.is_open.clear()
    async with open_cloud(tmp_path, settings, image=SERVICE) as cloud:
        admin = cloud.admin_of("image")
        image, body = await create(admin), {"method": download(web.put("disk", DATA))}
        await admin.do("POST", f"{image['self']}/import", body, 202)
        await until(admin, image["self"], lambda _: web.asked)
    web.is_open.set()
    async with open_cloud(tmp_path, settings, image=SERVICE) as cloud:
        admin, cloud.clock.ahead_s = cloud.admin_of("image"), 100
        cloud.apps["image"].state.importer.wake()
        assert await ended(admin, image["id"]) == ""
        assert (await admin.ask("GET", image["file"])).body == DATA


async def test_several_stores(cloud: IdentityCloud, admin: Person, tmp_path: Path) -> None:
    image, folder, data = await create(admin), tmp_path / "folder", DATA * 3  # too large to cache
    folder.write_text("in the way")
    await upload(admin, image, data, "stage")
    assert "folder:" in await bring(admin, image, DIRECT, all_stores=True)
    assert (await admin.get(image["self"]))["status"] == "uploading", "what was sent is kept"
    await bring(admin, image, DIRECT, all_stores=True, all_stores_must_succeed=False)
    shown = await admin.get(image["self"])
    assert (shown["stores"], shown["os_glance_failed_import"]) == ("store", "folder")
    folder.unlink()
    assert await bring(admin, image, COPY, stores=["folder"]) == ""
    assert (await admin.get(image["self"]))["stores"] == "folder,store"
    (file,) = folder.iterdir()
    file.write_bytes(data[:1000])
    assert (await admin.ask("GET", image["file"])).body == data, "the next store takes over"
    file.write_bytes(data[::-1])
    with pytest.raises(UnavailableError, match="folder has a wrong checksum"):
        await cloud.apps["image"].state.relay(image["id"], 0, len(data))
    await admin.do("DELETE", f"/v2/stores/store/{image['id']}")
    await admin.do("DELETE", f"/v2/stores/folder/{image['id']}", status=403)
    assert "wrong checksum" in await bring(admin, image, COPY, stores=["store"])
    await admin.do("DELETE", image["self"])
    await nothing_is_left(cloud)
    assert list(folder.iterdir()) == []


async def test_an_image_on_the_web_is_cached(admin: Person, web: WebServer) -> None:
    image = await create(admin)
    await admin.do("POST", f"{image['self']}/locations", {"url": web.put("disk", DATA)}, 202)
    assert await ended(admin, image["id"]) == ""
    assert (await admin.ask("GET", image["file"])).body == DATA
    assert await cached(admin) == {image["id"]}
    web.files.clear()
    assert (await admin.ask("GET", image["file"])).body == DATA
    await admin.do("DELETE", "/v2/cache")
    assert "answered 404" in (await admin.do("GET", image["file"], status=503)).json["message"]


async def test_no_job_begins_while_the_service_stops(
    cloud: IdentityCloud, admin: Person, web: WebServer
) -> None:
    state = cloud.apps["image"].state
    deleted, wanted, imported = [await create(admin) for _ in range(3)]
    for image in (deleted, wanted):
        await upload(admin, image)
    state.data.stopping.set()
    await admin.do("DELETE", deleted["self"])
    await admin.do("PUT", f"/v2/cache/{wanted['id']}", status=202)
    method = download(web.put("disk", DATA))
    await admin.do("POST", f"{imported['self']}/import", {"method": method}, 202)
    assert await state.importer.run_once() == {"running": 0}
    await state.cache.run_once()
    (entry,) = await state.read(SYSTEM, locations.of_cache, state.data.host)
    assert entry["state"] == locations.State.WANTED
    assert (await state.data.clean())["removals_waiting"] == 1


async def test_the_cache_keeps_what_is_used(
    cloud: IdentityCloud, admin: Person, tmp_path: Path
) -> None:
    first, _, third = images = [await create(admin) for _ in range(3)]
    for image in images:
        await upload(admin, image)
        await admin.do("PUT", f"/v2/cache/{image['id']}", status=202)
        await cached(admin)
        cloud.clock.ahead_s += 2
        await admin.ask("GET", first["file"])
    assert await cached(admin) == {first["id"], third["id"]}
    await admin.do("DELETE", third["self"])
    (file,) = (tmp_path / "image-cache").iterdir()
    file.unlink()
    assert (await admin.ask("GET", first["file"])).body == DATA
    assert await cached(admin) == set()


async def test_the_catalogue_keeps_a_name_current(
    admin: Person, web: WebServer, tmp_path: Path
) -> None:
    async def publish(version: int, data: bytes, served: bytes = b"", **body: str) -> Any:
        web.put(f"os-{version}.img", served or data)
        web.put("SUMS", f"{hashlib.sha256(data).hexdigest()} *os-{version}.img\r\n".encode())
        answer = (await admin.do("POST", "/v2/catalog/os", body, 200)).json
        return answer["image_id"], answer["is_current"], await ended(admin, answer["image_id"])

    async def listed(query: str) -> list[str]:
        return [one["id"] for one in (await admin.get(f"/v2/images?name=os&{query}"))["images"]]

    text = f'[os]\r\nurl = "{web.url}/os-*.img"\r\nchecksums = "{web.url}/SUMS"\r\n'
    (tmp_path / "catalog.toml").write_text(text, encoding="utf-16")
    old, *_ = await publish(1, DATA, visibility="public")
    assert await publish(1, DATA) == (old, True, "")
    assert web.asked.count("/os-1.img") == 1
    assert "checksum is wrong" in (await publish(2, b"new", served=b"forged"))[2]
    assert await listed("") == [old]
    new, *_ = await publish(2, b"new")
    assert (await listed("visibility=public"), await listed("os_hidden=true")) == ([new], [old])
    assert (await admin.ask("GET", f"/v2/images/{old}/file")).body == DATA


def test_checksum_files_as_distributions_write_them() -> None:
    exact, any_ = (
        Entry(url=f"https://x.test/{n}", checksums="https://x.test") for n in ("a-10", "a-*")
    )
    wanted, other = ("https://x.test/a-10", f"sha256:{SHA256}"), "0" * 64
    for text in (
        f"{SHA256}  a-10\n{other}  a-9\n{other}  b-11",
        f"{SHA256.upper()} *./a-10 ",
        f"-----BEGIN PGP SIGNED MESSAGE-----\n# a-10: 7 bytes\nSHA256 (a-10) = {SHA256}\n",
    ):
        assert exact.newest(text) == any_.newest(text) == wanted
    assert exact.newest(SHA256) == wanted
    with pytest.raises(InvalidError, match="no SHA-256"):
        exact.newest(f"{other}  b")


def test_the_shipped_catalogue_is_within_the_default_rules() -> None:
    entries = read_catalog(None).values()
    wanted = {"debian", "ubuntu", "fedora", "rocky", "alpine", "freebsd", "cirros"}
    assert {entry.properties["os_distro"] for entry in entries} == wanted
    for entry in entries:
        check_url(entry.url, ImageSettings())  # which asks nobody
        check_url(entry.checksums, ImageSettings())
