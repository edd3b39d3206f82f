"""Glance's API: images come, are shown to whom they are for, change, and go."""

import hashlib

from atoll.listing import ALL
from atoll.sql.transaction import SYSTEM, Caller
from image.protocol import CONTAINER
from image.service import images, metadefs
from tests.identity.identity_cloud import IdentityCloud, Person
from tests.image.image_calls import DATA, PATCH, RAW, change, create, names, upload


async def test_an_image_comes_and_goes(cloud: IdentityCloud, guest: Person) -> None:
    made = await create(guest, name="tiny", tags=["a", "b", "a"], os_distro="debian")
    assert (made["status"], made["visibility"], made["size"]) == ("queued", "shared", None)
    assert (await guest.ask("GET", made["file"])).status == 204
    assert (await upload(guest, made)).status == 204
    image = await guest.get(made["self"])
    assert image["status"] == "active"
    assert image["size"] == len(DATA)
    assert image["checksum"] == hashlib.md5(DATA).hexdigest()  # noqa: S324
    assert image["os_hash_value"] == hashlib.sha512(DATA).hexdigest()
    assert (image["tags"], image["os_distro"]) == (["a", "b"], "debian")
    answer = await guest.ask("GET", image["file"])
    assert (answer.body, answer.headers["content-length"]) == (DATA, str(len(DATA)))
    assert (await upload(guest, made)).status == 409
    await guest.do("DELETE", image["self"])
    assert (await guest.ask("GET", image["self"])).status == 404
    await guest.do("POST", "/v2/images", {"id": image["id"]}, 409)
    account = cloud.apps["image"].state.data.account
    assert await account.list(CONTAINER) == []


async def test_a_listing_is_narrowed(guest: Person) -> None:
    await create(guest, name="a", os_distro="debian")
    await create(guest, name="b", tags=["x", "y"], min_ram=512)
    await create(guest, name="c", tags=["x"], os_hidden=True)
    assert sorted(await names(guest)) == ["a", "b"]
    assert await names(guest, "?os_distro=debian") == ["a"]
    assert await names(guest, "?tag=x&tag=y") == ["b"]
    assert await names(guest, "?name=in:b,c") == ["b"]
    assert await names(guest, "?os_hidden=true") == ["c"]
    assert await names(guest, "?sort=name:desc") == ["b", "a"]
    page = await guest.get("/v2/images?limit=1&sort_key=name&sort_dir=asc")
    assert page["images"][0]["name"] == "a"
    assert (await guest.get(page["next"]))["images"][0]["name"] == "b"
    assert await names(guest, "?sort_key=name") == await names(guest, "?sort=name") == ["b", "a"]
    assert await names(guest, '?name=in:"a,b",b') == ["b"]
    assert await names(guest, "?name=gt:a") == []
    assert await names(guest, "?created_at=lt:2001-01-01T00:00%2B02:00") == []
    assert len(await names(guest, "?updated_at=gte:2001-01-01")) == 2
    for wrong in ("visibility=x", "created_at=x", "size_min=x", "sort=data", "marker=x", 'id=in:"'):
        await guest.do("GET", f"/v2/images?{wrong}", status=400)


async def test_who_sees_what(cloud: IdentityCloud, admin: Person, guest: Person) -> None:
    public = await create(admin, name="public", visibility="public")
    private = await create(admin, name="private", visibility="private")
    shared = await create(admin, name="shared")
    assert await names(guest) == ["public"]
    assert (await guest.ask("GET", private["self"])).status == 404
    assert (await guest.ask("DELETE", public["self"])).status == 403
    assert (await guest.ask("POST", "/v2/images", RAW | {"visibility": "public"})).status == 403
    answer = await admin.ask("POST", f"{shared['self']}/members", {"member": "demo"})
    assert (answer.status, answer.json["status"]) == (200, "pending")
    assert (await guest.get(shared["self"]))["name"] == "shared"
    assert await names(guest) == ["public"]
    await guest.do("PUT", f"{shared['self']}/members/demo", {"status": "accepted"}, 200)
    assert sorted(await names(guest)) == ["public", "shared"]
    await admin.do("DELETE", f"{shared['self']}/members/demo")
    assert (await guest.ask("GET", shared["self"])).status == 404


async def test_changes(guest: Person) -> None:
    image = await create(guest, name="old", flavour="x")
    answer = await change(
        guest,
        image,
        {"op": "replace", "path": "/name", "value": "new"},
        {"op": "remove", "path": "/flavour"},
        {"op": "add", "path": "/os~1kind", "value": "linux"},
        {"op": "add", "path": "/tags/-", "value": "t"},
    )
    assert answer.status == 200, answer
    image = await guest.get(image["self"])
    assert (image["name"], image["os/kind"], image["tags"]) == ("new", "linux", ["t"])
    assert "flavour" not in image


async def test_a_change_that_makes_no_sense_changes_nothing(guest: Person) -> None:
    for changes, status in [
        ([{"op": "replace", "path": "/status", "value": "active"}], 403),
        ([{"op": "replace", "path": "/id", "value": "x"}], 403),
        ([{"op": "remove", "path": "/name"}], 403),
        ([{"op": "remove", "path": "/nothing"}], 409),
        ([{"op": "replace", "path": "/min_ram", "value": -1}], 400),
        ([{"op": "replace", "path": "/protected", "value": "maybe"}], 400),
        ([{"op": "add", "path": "/property", "value": 7}], 400),
        ([{"op": "add", "path": "no slash", "value": "x"}], 400),
        ([{"op": "add", "path": "/a~2", "value": "x"}], 400),
        ([{"op": "add", "path": "/a"}], 400),
        ([{"op": "move", "path": "/a", "value": "x"}], 400),
        ({"name": "x"}, 400),
    ]:
        image = await create(guest, name="old")
        answer = await guest.ask("PATCH", image["self"], changes, PATCH)
        assert answer.status == status, answer
        assert await guest.get(image["self"]) == image


async def test_an_image_that_cannot_be(guest: Person) -> None:
    for attributes, status in [
        ({"disk_format": "floppy"}, 400),
        ({"name": "x" * 256}, 400),
        ({"size": 7}, 403),
        ({"os_glance_x": "y"}, 403),
        ({"tags": list(map(str, range(129)))}, 413),
        ({"id": "not an id"}, 400),
        ({"owner": "somebody"}, 403),
        ({f"p{number}": "x" for number in range(129)}, 413),
    ]:
        assert (await guest.ask("POST", "/v2/images", RAW | attributes)).status == status
        assert await names(guest) == []


async def test_protected_and_deactivated_images(admin: Person, guest: Person) -> None:
    image = await create(admin, visibility="public", protected=True)
    await upload(admin, image)
    assert (await admin.ask("DELETE", image["self"])).status == 403
    await admin.do("POST", f"{image['self']}/actions/deactivate")
    assert (await guest.ask("GET", image["file"])).status == 403
    await admin.do("POST", f"{image['self']}/actions/reactivate")
    assert (await guest.ask("GET", image["file"])).status == 200


async def test_images_go_with_their_project(cloud: IdentityCloud, admin: Person) -> None:
    project = await cloud.admin.make("/v3/projects", "project", name="brief")
    image = await create(admin, owner=project["id"], name="left")
    await upload(admin, image)
    await cloud.admin.do("DELETE", f"/v3/projects/{project['id']}")
    assert (await admin.ask("GET", image["self"])).status == 404


async def test_what_clients_ask_first(guest: Person) -> None:
    versions = (await guest.ask("GET", "/")).json["versions"]
    assert versions[0]["status"] == "CURRENT"
    schema = await guest.get("/v2/schemas/image")
    assert schema["properties"]["status"]["readOnly"]
    assert (await guest.get("/v2/schemas/images"))["name"] == "images"
    assert (await guest.get("/v2/info/import"))["import-methods"]["value"][0] == "glance-direct"
    assert (await guest.ask("GET", "/v2/schemas/shoes")).status == 404


async def test_properties_with_rules(admin: Person, guest: Person) -> None:
    image = await create(admin, owner="demo", x_secret="s", x_price="7")
    await guest.do("POST", "/v2/images", {"x_price": "0"}, 403)
    await guest.do("GET", "/v2/images?x_secret=s", status=403)
    for forbidden in (
        {"op": "replace", "path": "/x_price", "value": "0"},
        {"op": "remove", "path": "/x_price"},
        {"op": "add", "path": "/x_secret", "value": "s"},
    ):
        assert (await change(guest, image, forbidden)).status == 403
    seen = (await change(guest, image, {"op": "add", "path": "/free", "value": "x"})).json
    assert (seen["x_price"], seen.get("x_secret")) == ("7", None)
    assert await admin.get(image["self"]) == seen | {"x_secret": "s"}


async def test_metadata_definitions(admin: Person, guest: Person) -> None:
    every = "/v2/metadefs/namespaces"
    known = await guest.get(f"{every}/OS::Compute::Watchdog?resource_type=OS::Nova::Flavor")
    assert "reset" in known["properties"]["hw:watchdog_action"]["enum"]
    await admin.do("DELETE", f"{known['self']}/properties/watchdog_action", status=403)
    for shipped in (await guest.get(f"{every}?limit=100"))["namespaces"]:
        await admin.do("PUT", shipped["self"], await guest.get(shipped["self"]), 200)
    types = [{"name": "My::Type", "prefix": "my_"}]
    await admin.do("POST", every, {"namespace": "a", "resource_type_associations": types}, 201)
    await guest.do("GET", f"{every}/a", status=404)
    key = {"name": "size", "title": "Size", "type": "string", "maxLength": 3}
    await admin.do("POST", f"{every}/a/properties", key, 201)
    await admin.do("POST", f"{every}/a/properties", key, 409)
    for wrong in ({"name": "two\nlines"}, {"minimum": "NaN"}):
        await admin.do("POST", f"{every}/a/properties", key | wrong, 400)
    await admin.do("POST", f"{every}/a/tags", {"tags": [{"name": "x"}, {"name": "y"}]}, 201)
    await admin.do("PUT", f"{every}/a/tags/x", {"name": "y"}, 409)
    await admin.do("PUT", f"{every}/a", {"namespace": known["namespace"]}, 409)
    await admin.do("PUT", f"{every}/a", {"namespace": "b", "visibility": "public"}, 200)
    assert await guest.get(f"{every}/b/properties/my_size?resource_type=My::Type") == key
    (tag,) = (await guest.get(f"{every}/b/tags?sort_key=name&marker=y"))["tags"]
    (found,) = (await guest.get(f"{every}?resource_types=My::Type"))["namespaces"]
    assert (tag["name"], found["namespace"]) == ("x", "b")


async def test_a_missing_owner_is_null(cloud, admin, guest):
    """For an empty owner, Horizon lists all projects, and logs out a member who may not."""
    service = cloud.apps["image"].state
    await service.write(SYSTEM, service.add, {"name": "tiny", "visibility": "public"}, {})
    (image,) = (await guest.get("/v2/images"))["images"]
    assert image["owner"] is None
    await change(admin, image, {"op": "replace", "path": "/name", "value": "small"})
    renamed = await guest.get(image["self"])
    assert (renamed["name"], renamed["owner"]) == ("small", None)


async def test_a_reader_without_a_project_does_not_own_what_has_no_owner(cloud):
    """A token for a domain has no project, and neither has what a system administrator creates."""
    service, reader = cloud.apps["image"].state, Caller()
    await service.write(SYSTEM, service.add, {"name": "secret", "visibility": "private"}, {})
    await service.write(SYSTEM, service.add, {"name": "secret", "visibility": "shared"}, {})
    private = {"namespace": "secret", "visibility": "private", "protected": False}
    await service.write(SYSTEM, metadefs.create, private)

    for visibility in ("", "all", "private", "shared"):
        assert (
            await service.read(reader, images.find, ALL, images.Query(visibility=visibility)) == []
        )
    assert "secret" not in [one["id"] for one in await service.read(reader, metadefs.find, ALL)]
    assert len(await service.read(SYSTEM, images.find, ALL, images.Query())) == 2
