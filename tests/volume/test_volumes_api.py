"""Cinder's volumes, as clients know them."""

from urllib.parse import quote

import pytest
import trio.testing

from atoll.failures import InvalidError, TooLargeError
from atoll.policy import parse_rule
from atoll.sql.transaction import Caller
from tests.volume.cinder import HOST, Cinder
from volume.declaration import purge
from volume.service import transfers


async def test_a_volume_from_first_to_last(cloud: Cinder) -> None:
    alice = cloud.admin
    unsaid = dict.fromkeys(
        ("imageRef", "snapshot_id", "source_volid", "volume_type", "description")
    )
    volume = await alice.make("volume", name="data", size=2, metadata={"a": "1"}, **unsaid)
    assert volume["status"] == "available"
    assert (volume["size"], volume["bootable"], volume["volume_type"]) == (
        2,
        "false",
        "__DEFAULT__",
    )
    assert volume["os-vol-host-attr:host"] == f"{HOST}@simulated#simulated"
    path = f"volumes/{volume['id']}"
    assert [one["name"] for one in await alice.get("volumes?name=data")] == ["data"]
    assert await alice.get("volumes/detail?status=error") == []
    changed = await alice.do("PUT", path, {"volume": {"name": "more", "description": "x"}})
    assert (changed["name"], changed["description"]) == ("more", "x")
    assert not [name for name in changed if ":" in name], "OpenStack's clients know none here"
    assert await alice.do("POST", f"{path}/metadata", {"metadata": {"b": "2"}}) == {
        "a": "1",
        "b": "2",
    }
    await alice.do("DELETE", f"{path}/metadata/a")
    assert await alice.get(f"{path}/metadata") == {"b": "2"}
    await alice.act(volume, "os-extend", new_size=3)
    assert (await alice.get(path))["size"] == 3
    assert await alice.get("volumes/summary") == {
        "total_size": 3,
        "total_count": 1,
        "metadata": {"b": ["2"]},
    }
    await alice.do("DELETE", path, status=202)
    assert await alice.refused(404, "GET", path) == f"Volume {volume['id']} could not be found."
    await cloud.rest()
    assert not cloud.driver.disks


async def test_a_volume_begins_as_something(cloud: Cinder) -> None:
    alice = cloud.admin
    image_id = await cloud.image(b"once upon a time" * 2**19, min_disk=2)
    body = await alice.refused(
        400, "POST", "volumes", {"volume": {"size": 1, "imageRef": image_id}}
    )
    assert "larger than the volume size 1 GB" in body
    first = await alice.make("volume", size=2, imageRef=image_id)
    assert (first["bootable"], first["status"]) == ("true", "available")
    snapshot = await alice.make("snapshot", volume_id=first["id"], name="s")
    second = await alice.make("volume", snapshot_id=snapshot["id"])
    third = await alice.make("volume", source_volid=second["id"], size=5)
    assert (second["size"], third["size"], third["bootable"]) == (2, 5, "true")
    assert {one.begins[:4] for one in cloud.driver.disks.values()} == {b"once"}
    assert len(cloud.driver.disks) == 5, "with the image's base"
    body = await alice.refused(400, "DELETE", f"volumes/{first['id']}")
    assert "must not be migrating, attached, belong to a group, have snapshots" in body
    await alice.do("DELETE", f"snapshots/{snapshot['id']}", status=202)
    await alice.do("DELETE", f"volumes/{first['id']}", status=202)
    assert len(await alice.get("volumes/detail")) == 2


async def test_a_failure_has_a_reason_that_its_owner_sees(cloud: Cinder) -> None:
    alice = cloud.admin
    cloud.driver.failure = "the disk burns"
    volume = await alice.make("volume", size=1)
    assert volume["status"] == "error"
    (message,) = await alice.get(f"messages?resource_uuid={volume['id']}")
    assert message["user_message"] == "create volume: the disk burns"
    cloud.driver.failure = ""
    await alice.do("DELETE", f"volumes/{volume['id']}", status=202)
    await alice.do("DELETE", f"messages/{message['id']}", status=204)


async def test_what_cannot_be_is_refused(cloud: Cinder) -> None:
    alice = cloud.admin
    for attributes, sentence in (
        ({}, "volume size must be at least 1 GB"),
        ({"size": 0}, "volume/size"),
        ({"size": True}, "volume/size"),
        ({"size": 1, "name": "a\0"}, "volume/name"),
        ({"size": 1, "colour": "red"}, "colour"),
        ({"size": "many"}, "volume/size"),
        ({"size": 1, "availability_zone": "moon"}, "Availability zone 'moon' is invalid."),
        ({"size": 1, "multiattach": True}, "share a volume"),
        ({"size": 999_999}, "exceeds allowed gigabytes quota"),
    ):
        status = 413 if "quota" in sentence else 400
        assert sentence in await alice.refused(status, "POST", "volumes", {"volume": attributes})
    for attributes in ({"size": 1, "volume_type": "fast"}, {"snapshot_id": "none"}):
        assert "could not be found" in await alice.refused(
            404, "POST", "volumes", {"volume": attributes}
        )
    volume = await alice.make("volume", size=2)
    action = f"volumes/{volume['id']}/action"
    for size in (1, 2):
        body = await alice.refused(400, "POST", action, {"os-extend": {"new_size": size}})
        assert "must be greater than current size" in body
    body = await alice.refused(400, "POST", action, {"os-melt": {}})
    assert body == "There is no such action: os-melt."
    assert await alice.get("volumes/summary") == {"total_size": 2, "total_count": 1, "metadata": {}}


async def test_quotas_hold_and_tell_what_is_used(cloud: Cinder) -> None:
    alice = cloud.admin
    path = f"os-quota-sets/{alice.project_id}"
    assert (await alice.get(f"{path}/defaults"))["volumes"] == 10
    assert (await alice.do("PUT", path, {"quota_set": {"volumes": 1}}))["volumes"] == 1
    await alice.make("volume", size=3)
    body = await alice.refused(413, "POST", "volumes", {"volume": {"size": 1}})
    assert body.startswith("VolumeLimitExceeded: Maximum number of volumes allowed (1) exceeded")
    used = await alice.get(f"{path}?usage=true")
    assert (used["volumes"]["in_use"], used["gigabytes"]["in_use"]) == (1, 3)
    limits = await alice.get("limits")
    assert limits["absolute"]["totalGigabytesUsed"] == 3
    await alice.do("DELETE", path)
    assert (await alice.get(path))["volumes"] == 10


async def test_types_and_their_extra_specs(cloud: Cinder) -> None:
    alice = cloud.admin
    body = {"volume_type": {"name": "fast", "extra_specs": {"a": "1"}}}
    kind = await alice.do("POST", "types", body)
    path = f"types/{kind['id']}"
    assert "already exists" in await alice.refused(409, "POST", "types", body)
    await alice.do("POST", f"{path}/extra_specs", {"extra_specs": {"b": "2"}})
    await alice.do("DELETE", f"{path}/extra_specs/a", status=202)
    assert await alice.get(f"{path}/extra_specs") == {"b": "2"}
    await alice.do("PUT", path, {"volume_type": {"description": "quick"}})
    volume = await alice.make("volume", size=1, volume_type="fast")
    assert volume["volume_type"] == "fast"
    assert (await alice.reason(volume)).endswith("host1@simulated has no capability b.")
    assert "volumes present" in await alice.refused(400, "DELETE", path)
    await alice.do("DELETE", f"volumes/{volume['id']}", status=202)
    await alice.do("DELETE", path, status=202)
    assert [one["name"] for one in await alice.get("types")] == ["__DEFAULT__"]


async def test_listings(cloud: Cinder) -> None:
    alice = cloud.admin
    for name in ("ant", "bee", "beetle"):
        last = await alice.make("volume", size=len(name), name=name, metadata={'"ä': name[0]})
    for query, names in {
        "": "beetle bee ant",
        "name~=ee&sort=name:asc": "bee beetle",
        "offset=1&limit=1": "bee",
        "limit=0": "",
        f"marker={last['id']}&size=3": "bee ant",
        f"created_at=gt:2001-01-01,lt:{last['created_at']}Z": "bee ant",
        "metadata=" + quote(str({'"ä': "a"})): "ant",
    }.items():
        assert [one["name"] for one in await alice.get(f"volumes?{query}")] == names.split()
    assert (await alice.ask("GET", "volumes?limit=1&with_count=true")).json["count"] == 3
    for query in ("sort=a", "offset=-1", "metadata=[", "created_at=gt:soon", f"size={10**30}"):
        await alice.refused(400, "GET", f"volumes?{query}")


async def test_a_type_has_quotas(cloud: Cinder) -> None:
    alice = cloud.admin
    await alice.kind("dear")
    path, new = f"os-quota-sets/{alice.project_id}", {"volume": {"size": 3}}
    await alice.refused(400, "PUT", path, {"quota_set": {"gigabytes_cheap": 2}})
    await alice.do("PUT", path, {"quota_set": {"gigabytes_dear": 2}})
    await alice.act(await alice.make("volume", size=3), "os-retype", 413, new_type="dear")
    default = f"/v3/default-types/{alice.project_id}", {"default_type": {"volume_type": "dear"}}
    await alice.person.ask("PUT", *default, {"OpenStack-API-Version": "volume 3.62"})
    assert "gigabytes_dear" in await alice.refused(413, "POST", "volumes", new)


async def test_a_volume_goes_to_who_has_its_key_and_room(cloud: Cinder) -> None:
    alice, write = cloud.admin, cloud.volumes.write
    volume = await alice.make("volume", size=2)
    await alice.make("snapshot", volume_id=volume["id"])
    offer = await alice.do(
        "POST", "volume-transfers", {"transfer": {"volume_id": volume["id"]}}, 202
    )
    poor, rich = (Caller(project_id="bob", is_admin=False, quotas={"gigabytes": n}) for n in (3, 4))
    with pytest.raises(InvalidError):
        await write(rich, transfers.accept, offer["id"], "wrong")
    with pytest.raises(TooLargeError):
        await write(poor, transfers.accept, offer["id"], offer["auth_key"])
    await write(rich, transfers.accept, offer["id"], offer["auth_key"])
    assert (await cloud.volumes.get("bob", volume["id"])).status == "available"
    assert await alice.get("snapshots") == await alice.get("volume-transfers") == []


async def test_groups_are_cloned_together_and_go_with_their_project(cloud: Cinder) -> None:
    alice = cloud.admin
    await alice.do("POST", "group_types", {"group_type": {"name": "any"}}, 202)
    group = await alice.make("group", group_type="any", volume_types=["__DEFAULT__"])
    for content in (b"data", b"log"):
        volume = await alice.make("volume", size=1, group_id=group["id"])
        (await cloud.disk(volume)).begins = content
    await alice.refused(400, "DELETE", f"volumes/{volume['id']}")
    source = {"group_snapshot_id": (await alice.make("group_snapshot", group_id=group["id"]))["id"]}
    (await cloud.disk(volume)).begins = b"later"
    clone = await alice.do("POST", "groups/action", {"create-from-src": source}, 202)
    await alice.until(f"groups/{clone['id']}", lambda one: one["status"] == "available")
    members = await alice.get(f"volumes?group_id={clone['id']}")
    assert {(await cloud.disk(one)).begins for one in members} == {b"data", b"log"}
    await alice.make("backup", volume_id=volume["id"])
    await purge(cloud.volumes, alice.project_id)
    await cloud.rest()
    assert not cloud.driver.disks
    assert await alice.get("groups") == await alice.get("backups") == []


async def test_a_consistency_group_is_cloned_at_one_moment(cloud: Cinder) -> None:
    alice, clone = cloud.admin, cloud.driver.clone
    group = await alice.make("consistencygroup", volume_types="__DEFAULT__")
    within = {"consistencygroup_id": group["id"]}
    members = [await alice.make("volume", size=1, **within) for _ in range(2)]
    assert members[0]["consistencygroup_id"] == group["id"]

    async def write_and_clone(*what: object) -> None:
        for one in members:
            cloud.driver.disks[one["id"]].begins += b"x"
        await clone(*what)

    cloud.driver.clone = write_and_clone
    taken = await alice.make("cgsnapshot", **within)
    for source, content in (
        ({"source_cgid": group["id"]}, b"xx"),
        ({"cgsnapshot_id": taken["id"]}, b""),
    ):
        body = {"consistencygroup-from-src": source}
        made = await alice.do("POST", "consistencygroups/create_from_src", body, 202)
        clones = await alice.get(f"volumes?group_id={made['id']}")
        assert [(await cloud.disk(one)).begins for one in clones] == [content] * 2
        path = f"consistencygroups/{made['id']}"
        await alice.refused(400, "DELETE", path)
        await alice.do("POST", f"{path}/delete", {"consistencygroup": {"force": True}}, 202)
    await alice.do("DELETE", f"cgsnapshots/{taken['id']}", status=202)
    await cloud.rest()
    assert len(cloud.driver.disks) == 2
    del cloud.driver.disks[members[0]["id"]]
    assert (await alice.make("cgsnapshot", **within))["status"] == "error"
    assert [one["status"] for one in await alice.get("snapshots")] == ["error"] * 2


async def test_volumes_are_over_provisioned_up_to_the_ratio(cloud: Cinder) -> None:
    alice = cloud.admin
    await alice.do("PUT", f"os-quota-sets/{alice.project_id}", {"quota_set": {"gigabytes": -1}})
    volume = await alice.make("volume", size=1)
    (pool, *_) = await alice.get("scheduler-stats/get_pools?detail=true")
    size_gib = int(pool["capabilities"]["total_capacity_gb"])
    for path, body in (
        ("volumes", {"volume": {"size": 21 * size_gib}}),
        (f"volumes/{volume['id']}/action", {"os-extend": {"new_size": 21 * size_gib}}),
    ):
        assert "more than 20 times its size" in await alice.refused(413, "POST", path, body)
    assert [one["size"] for one in await alice.get("volumes/detail")] == [1]
    assert (await alice.make("volume", size=2 * size_gib))["status"] == "available"


async def test_a_disk_is_forgotten_and_adopted(cloud: Cinder) -> None:
    alice, volume = cloud.admin, await cloud.admin.make("volume", size=2)
    body = {"volume": {"cluster": "simulated", "ref": {"source-name": volume["id"]}}}
    assert "already managed" in await alice.refused(400, "POST", "manageable_volumes", body)
    await alice.act(volume, "os-unmanage")
    (found,) = await alice.get("manageable_volumes?host=host1@simulated")
    assert (found["safe_to_manage"], found["size"]) == (True, 2)
    again = await alice.do("POST", "manageable_volumes", body, 202)
    assert await cloud.disk(again) is cloud.driver.disks[volume["id"]]


async def test_administrators_stop_back_ends(cloud: Cinder) -> None:
    alice, new = cloud.admin, {"volume": {"size": 1}}
    volume = await alice.make("volume", size=1)
    await alice.do("PUT", "os-services/freeze", {"host": HOST})
    assert "frozen" in await alice.refused(400, "DELETE", f"volumes/{volume['id']}")
    await alice.do("PUT", "os-services/thaw", {"host": HOST})
    await alice.do("PUT", "clusters/disable", {"name": "simulated"})
    assert "host1@simulated is disabled" in await alice.refused(503, "POST", "volumes", new)
    assert [one["num_hosts"] for one in await alice.get("clusters/detail?disabled=true")] == [1]
    assert len(await alice.do("PUT", "os-services/get-log", {})) == 2
    await alice.refused(400, "PUT", "os-services/failover_host", {"host": HOST})


async def test_the_first_volume_waits_for_the_first_report(cloud: Cinder) -> None:
    cloud.agents["host1@simulated"].cancel()
    await cloud.mark_down("host1@simulated")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cloud.admin.do, "POST", "volumes", {"volume": {"size": 1}}, 202)
        await trio.testing.wait_all_tasks_blocked(0.05)
        await cloud.start("host2", cloud.driver)


async def test_restoring_to_a_new_volume_needs_the_permission_to_create_one(cloud, monkeypatch):
    user = cloud.admin
    volume = await user.make("volume", size=1)
    backup = await user.make("backup", volume_id=volume["id"])
    rules = cloud.cloud.apps["volume"]._rules
    monkeypatch.setitem(rules, "volume:create_volume", parse_rule("admin@system"))
    path = f"backups/{backup['id']}/restore"

    assert "volume:create_volume" in await user.refused(403, "POST", path, {"restore": {}})
    assert [one["id"] for one in await user.get("volumes")] == [volume["id"]]
    await user.do("POST", path, {"restore": {"volume_id": volume["id"]}}, 202)


async def test_a_snapshot_has_the_image_metadata_of_its_volume(cloud: Cinder) -> None:
    alice, metadata = cloud.admin, {"hw_firmware_type": "uefi"}
    volume = await alice.make("volume", size=1)
    body = {"os-set_image_metadata": {"metadata": metadata}}
    await alice.do("POST", f"volumes/{volume['id']}/action", body)
    snapshot = await alice.make("snapshot", volume_id=volume["id"])
    assert await cloud.volumes.snapshot_image_metadata(alice.project_id, snapshot["id"]) == metadata
