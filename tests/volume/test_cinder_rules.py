"""Cinder's rules for filters, for what members see, and for the microversions after 3.66."""

from dataclasses import replace
from urllib.parse import quote

from tests.volume.cinder import Attachment, Cinder, User
from tests.volume.simulated_driver import SimulatedDriver


async def names(user: User, path: str) -> str:
    return " ".join(entry["name"] for entry in await user.get(path))


async def test_filters_depend_on_the_role_and_the_microversion(cloud: Cinder) -> None:
    admin, member = cloud.admin, await cloud.member()
    await cloud.start("host2", SimulatedDriver("local", is_shared=False), is_default=False)
    local = await admin.kind("local", volume_backend_name="local")
    first = await member.make("volume", size=1, name="in:use")
    snapshot = await member.make("snapshot", volume_id=first["id"], name="monday")
    await member.make("volume", snapshot_id=snapshot["id"], name="copy")
    await member.make("volume", size=1, volume_type="local", name="far")
    await cloud.volumes.attach(attachment := Attachment(first["id"]))
    await cloud.volumes.complete(attachment.id)
    for query, expected in {
        "host=host2": "far",
        "host=host2@local%23local": "far",
        "host=host1@simulated&sort=name:asc": "copy in:use",
        "host=host": "",
        "cluster_name=simulated": "copy in:use",
        f"volume_type_id={local['id']}": "far",
        f"snapshot_id={snapshot['id']}": "copy",
        "attach_status=attached": "in:use",
        "multiattach=true": "",
        "colour=red": "",
    }.items():
        assert await names(admin, f"volumes?all_tenants=1&{query}") == expected, query
        assert "Invalid filters" in await member.refused(400, "GET", f"volumes?{query}")
        unfiltered = await replace(member, version="3.30").get(f"volumes?{query}")
        assert len(unfiltered) == 3, query
    for path, expected in {
        "volumes?name=in:use": "in:use",
        "volumes?name=far&name=copy&page_reverse=false": "far copy",
        "volumes?status=" + quote("['in-use', 'error']"): "in:use",
        "volumes?consumes_quota=false": "",
        "snapshots?availability_zone=nova": "monday",
        "snapshots?availability_zone=moon": "",
    }.items():
        assert await names(member, path) == expected, path
    assert await names(admin, "snapshots?all_tenants=1&host=host2") == ""
    assert len(await member.get("attachments?attach_status=attached")) == 1
    assert (await member.get("volumes/summary?status=available"))["total_count"] == 2


async def test_transfers_take_the_filters_of_volumes_and_have_two_orders(cloud: Cinder) -> None:
    member = await cloud.member()
    for name in ("first", "second"):
        transfer = {"name": name, "volume_id": (await member.make("volume", size=1))["id"]}
        await member.do("POST", "volume-transfers", {"transfer": transfer}, 202)
    assert await names(member, "os-volume-transfer/detail?bootable=1&status=available") == ""
    assert await names(member, "os-volume-transfer") == "first second"
    assert await names(member, "volume-transfers") == "second first"


async def test_members_see_and_filter_by_only_their_extra_specs(cloud: Cinder) -> None:
    admin, member, visible = cloud.admin, await cloud.member(), {"multiattach": "<is> True"}
    path = f"types/{(await admin.kind('gold', account='secret', **visible))['id']}"
    assert (await member.get(path))["extra_specs"] == visible
    assert await member.get(f"{path}/extra_specs") == visible
    assert "secret" not in str(await member.get("types"))
    await member.refused(404, "GET", f"{path}/extra_specs/account")
    by_account = "types?extra_specs=" + quote("{'account': 'secret'}")
    assert (await names(admin, by_account), await names(member, by_account)) == ("gold", "")
    assert await names(member, f"types?extra_specs={quote(str(visible))}") == "gold"
    assert (await member.ask("GET", f"{path}/encryption")).json == {}
    await admin.do("POST", f"{path}/encryption", {"encryption": {"provider": "luks"}})
    await member.refused(403, "GET", f"{path}/encryption")
    await member.refused(403, "GET", f"{path}/encryption/provider")


async def test_a_backup_is_restoring_until_its_last_restore_ends(cloud: Cinder) -> None:
    admin, volume = cloud.admin, await cloud.admin.make("volume", size=1)
    path = f"backups/{(await admin.make('backup', volume_id=volume['id']))['id']}"
    for restore, failure in (({}, ""), ({"volume_id": volume["id"]}, "the disk burns")):
        cloud.agents["host1@simulated"].cancel()
        await admin.do("POST", f"{path}/restore", {"restore": restore}, 202)
        await cloud.volumes.end_states()
        assert (await admin.get(path))["status"] == "restoring"
        cloud.driver.failure = failure
        await cloud.start("host1", cloud.driver)
        await admin.until(path, lambda backup: backup["status"] == "available")


async def test_a_chain_of_backups_stays_within_its_project(cloud: Cinder) -> None:
    admin, member = cloud.admin, await cloud.member()
    source = {"volume_id": (await member.make("volume", size=1))["id"]}
    full = await admin.make("backup", **source)
    await member.refused(400, "POST", "backups", {"backup": {**source, "incremental": True}})
    last = await admin.make("backup", **source, incremental=True)
    assert (await admin.get(f"backups/{full['id']}"))["has_dependent_backups"]
    assert not last["has_dependent_backups"]


async def test_an_administrator_continues_the_backups_of_a_project(cloud: Cinder) -> None:
    member = await cloud.member()
    source = {"volume_id": (await member.make("volume", size=1))["id"]}
    await member.make("backup", **source)  # where released versions put an administrator's too
    await cloud.admin.make("backup", **source, incremental=True)


async def test_an_image_chooses_the_type_and_replaces_the_content(cloud: Cinder) -> None:
    admin = replace(cloud.admin, version="3.71")
    await admin.kind("gold")
    image_id = await cloud.image(b"monday", cinder_img_volume_type="gold")
    other_id = await cloud.image(b"friday", cinder_img_volume_type="unknown")
    volume, other = [
        await admin.make("volume", size=1, imageRef=id_) for id_ in (image_id, other_id)
    ]
    assert (volume["volume_type"], other["volume_type"]) == ("gold", "__DEFAULT__")
    await admin.do("POST", "attachments", {"attachment": {"volume_uuid": volume["id"]}})
    await admin.act(volume, "os-reimage", 400, image_id=other_id)
    await admin.act(volume, "os-reimage", image_id=other_id, reimage_reserved=True)
    assert (await cloud.disk(volume)).begins.startswith(b"friday")
    reimaged = await cloud.look(volume)
    assert reimaged["status"] == "reserved"
    assert reimaged["volume_image_metadata"]["image_id"] == other_id
    await admin.act(other, "os-extend_volume_completion", 400, error=False)


async def test_urls_need_no_project(cloud: Cinder) -> None:
    member, body = await cloud.member(), {"volume": {"size": 1}}
    volume = (await member.person.ask("POST", "/v3/volumes", body)).json["volume"]
    assert volume["links"][0]["href"].endswith(f"/v3/volumes/{volume['id']}")
    assert [entry["id"] for entry in await member.get("volumes")] == [volume["id"]]
    scope = {"system": {"all": True}}
    operator = await cloud.cloud.person("admin", cloud.cloud.passwords.admin, scope)
    operator = replace(operator, app=member.person.app)
    assert len((await operator.get("/v3/volumes/detail?all_tenants=1"))["volumes"]) == 1
    assert (await operator.ask("POST", "/v3/volumes", body)).status == 403
