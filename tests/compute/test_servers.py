"""Nova's API as clients use it, with hosts that are simulated."""

from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
import trio

from compute.service.sagas import base
from tests.compute.nova import PATIENCE_S, Nova, nova


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[Nova]:
    async with nova(tmp_path) as cloud:
        await cloud.simulate()
        yield cloud


async def test_the_life_of_a_server(cloud: Nova) -> None:
    alice, image = cloud.alice, cloud.shelf.new_image()
    server_id = await alice.create(imageRef=image.id, metadata={"a": "b"})
    server = await alice.becomes(server_id, "ACTIVE")
    assert server["addresses"]["private"][0]["addr"] == "10.0.0.10"
    assert server["image"]["id"] == image.id
    await alice.act(server_id, "os-stop")
    await alice.becomes(server_id, "SHUTOFF")
    await alice.act(server_id, "os-start")
    await alice.becomes(server_id, "ACTIVE")
    for kind in ("SOFT", "HARD"):
        await alice.act(server_id, "reboot", {"type": kind})
        await alice.becomes(server_id, "ACTIVE")
    await alice.do("DELETE", f"servers/{server_id}", status=204)
    await alice.becomes(server_id, "DELETED")
    assert await cloud.hosts["host1"].find() == {}
    assert cloud.shelf.volumes == {}
    assert cloud.wires.ports == {}


async def test_a_server_that_cannot_be_says_why_and_leaves_nothing(cloud: Nova) -> None:
    alice, image = cloud.alice, cloud.shelf.new_image()
    await cloud.simulate("host2", memory_mib=700)
    await cloud.admin.do("POST", "flavors", huge("60000"), status=200)
    cloud.limits.given["alice"] = {"ram": -1}
    for broken, reason in (
        ({"flavorRef": "huge"}, "No valid host was found. 2 hosts: 2 lack 43.1 GB of memory."),
        ({"name": "nonet"}, "No more IP addresses available."),
        ({"name": "nodisk"}, "The store is full."),
    ):
        cloud.wires.broken = "No more IP addresses available." if "nonet" in broken.values() else ""
        cloud.shelf.broken = "The store is full." if "nodisk" in broken.values() else ""
        server = await alice.becomes(await alice.create(imageRef=image.id, **broken), "ERROR")
        assert server["fault"]["message"].startswith(reason)
        assert server["fault"]["code"] == 500
        assert cloud.shelf.volumes == {}
        assert cloud.wires.ports == {}
        assert server["hostId"] == ""
        await alice.do("DELETE", f"servers/{server['id']}", status=204)
        await alice.becomes(server["id"], "DELETED")
    used = [host["memory_mb_used"] for host in await cloud.admin.get("os-hypervisors/detail")]
    assert used == [0, 0]


def huge(ram: str) -> dict[str, object]:
    return {"flavor": {"name": "huge", "id": "huge", "ram": ram, "vcpus": 1, "disk": 1}}


async def test_an_internal_error_names_its_step(
    cloud: Nova, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(_attachment: object) -> str:
        raise KeyError("x")

    monkeypatch.setattr(cloud.shelf, "attach", fail)
    server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image().id)
    server = await cloud.alice.becomes(server_id, "ERROR")
    message = server["fault"]["message"]
    assert 'error or timeout in step "block_device_mapping"' in message
    assert f"See the log for server {server_id}, request req-" in message


async def test_disks_and_interfaces_come_and_go(cloud: Nova) -> None:
    alice, image = cloud.alice, cloud.shelf.new_image()
    volume_id, port_id = cloud.shelf.new_volume("alice"), cloud.wires.new_port()
    server_id = await alice.create(imageRef=image.id)
    await alice.becomes(server_id, "ACTIVE")
    volumes, ports = (
        f"servers/{server_id}/os-volume_attachments",
        f"servers/{server_id}/os-interface",
    )
    asked = {"volumeAttachment": {"volumeId": volume_id}}
    made = await alice.do("POST", volumes, asked, status=200)
    assert made["volumeAttachment"]["device"] == "/dev/vdb"
    await until(lambda: cloud.shelf.volumes[volume_id].volume.status == "in-use")
    assert "status must be available" in await alice.refused(400, "POST", volumes, asked)
    server = await alice.get(f"servers/{server_id}")
    assert server["os-extended-volumes:volumes_attached"] == [{"id": volume_id}]
    plugged = {"interfaceAttachment": {"port_id": port_id}}
    made = await alice.do("POST", ports, plugged, status=200)
    assert made["interfaceAttachment"]["port_id"] == port_id
    assert len(await alice.get(ports)) == 2
    await alice.do("DELETE", f"{volumes}/{volume_id}")
    await until(lambda: cloud.shelf.volumes[volume_id].volume.status == "available")
    await alice.do("DELETE", f"{ports}/{port_id}")
    await until(lambda: cloud.wires.ports[port_id].owner is None)
    with trio.fail_after(PATIENCE_S):  # the server's record changes after the port's
        while len(await alice.get(ports)) != 1:
            await trio.sleep(0.02)
    assert await alice.get(volumes) == []


async def until(is_so: Callable[[], bool]) -> None:
    with trio.fail_after(60):
        while not is_so():
            await trio.sleep(0.01)


async def test_a_server_deleted_while_it_is_built_goes(cloud: Nova) -> None:
    alice, image = cloud.alice, cloud.shelf.new_image()
    server_id = await alice.create(imageRef=image.id)
    await alice.do("DELETE", f"servers/{server_id}", status=204)
    await alice.becomes(server_id, "DELETED")
    await until(lambda: not cloud.shelf.volumes and not cloud.wires.ports)
    assert [host["running_vms"] for host in await cloud.admin.get("os-hypervisors/detail")] == [0]


async def test_nobody_sees_or_touches_what_is_anothers(cloud: Nova) -> None:
    server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image().id)
    await cloud.alice.becomes(server_id, "ACTIVE")
    assert await cloud.bob.get("servers") == []
    where = f"servers/{server_id}"
    for method, path, body in (
        ("GET", where, None),
        ("DELETE", where, None),
        ("PUT", where, {"server": {"name": "mine"}}),
        ("POST", f"{where}/action", {"os-stop": None}),
        ("POST", f"{where}/action", {"os-getConsoleOutput": {}}),
        ("GET", f"{where}/metadata", None),
        ("GET", f"{where}/os-interface", None),
    ):
        assert "could not be found" in await cloud.bob.refused(404, method, path, body)
    assert "get_all_tenants" in await cloud.bob.refused(403, "GET", "servers?all_tenants=1")
    assert len(await cloud.admin.get("servers?all_tenants=1")) == 1


@pytest.mark.parametrize(
    ("server", "reason"),
    [
        ({"imageRef": "11111111-1111-4111-8111-111111111111"}, "Can not find requested image"),
        ({"imageRef": ""}, "Invalid imageRef provided."),
        ({"flavorRef": "none"}, "Flavor none could not be found."),
        ({"key_name": "none"}, "Keypair none not found"),
        ({"networks": [{"uuid": "11111111-1111-4111-8111-111111111111"}]}, "could not be found"),
        ({"security_groups": [{"name": "none"}]}, "Could not find security group: none."),
        ({"user_data": "not base64!"}, "content must be base64 encoded."),
        ({"user_data": "A" * 65_536}, "at most 65535 characters"),
        ({"name": ""}, "at least 1 character"),
        ({"name": " web"}, "must not begin or end with a space"),
        ({"name": "a\nb"}, "must be printable"),
        ({"min_count": 3, "max_count": 2}, "min_count must be <= max_count"),
        ({"availability_zone": "moon"}, "The requested availability zone is not available"),
        ({"metadata": {"a": 1}}, "valid string"),
        ({"metadata": {"a/b": "1"}}, "match pattern"),
        ({"surprise": 1}, "extra inputs are not permitted"),
        (
            {"block_device_mapping_v2": [{"source_type": "blank", "volume_size": 1}]},
            "Boot sequence",
        ),
        ({"tags": ["a"]}, "it is known from 2.52 on"),
        ({"networks": "auto"}, "needs microversion 2.37"),
        ({"networks": [{}]}, "Bad networks format"),
        ({"personality": [{"path": "/a", "contents": "?"}]}, "must be base64 encoded"),
    ],
)
async def test_bad_servers_are_refused_with_the_cause(
    cloud: Nova, server: dict[str, object], reason: str
) -> None:
    known = {"name": "web", "flavorRef": "1", "imageRef": cloud.shelf.new_image().id}
    if "block_device_mapping_v2" in server:
        del known["imageRef"]
    told = await cloud.alice.refused(400, "POST", "servers", {"server": {**known, **server}})
    assert reason in told
    assert await cloud.alice.get("servers") == []


async def test_many_builds_take_turns_and_none_waits_for_a_slow_one(
    cloud: Nova, monkeypatch: pytest.MonkeyPatch
) -> None:
    began_s, all_wait = [], trio.Event()

    async def plug(*_: object) -> None:
        began_s.append(trio.current_time())
        if len(began_s) > base.TURNS:
            all_wait.set()
        await trio.sleep_forever()

    monkeypatch.setattr(cloud.compute.clients.networks, "plug", plug)
    cloud.limits.given["alice"] = {"instances": -1}
    await cloud.simulate("large", vcpus=64)
    asked_s, image = trio.current_time(), cloud.shelf.new_image()
    await cloud.alice.create(imageRef=image.id, flavorRef="42", min_count=base.TURNS + 1)
    with trio.fail_after(PATIENCE_S):
        await all_wait.wait()
    assert began_s[-1] - asked_s >= base.TURN_S


async def test_quotas_hold_for_many_at_once(cloud: Nova) -> None:
    cloud.limits.given["alice"] = {"instances": 2}
    image = cloud.shelf.new_image()
    many = {"name": "web", "flavorRef": "42", "imageRef": image.id, "max_count": 3}
    told = await cloud.alice.refused(403, "POST", "servers", {"server": {**many, "min_count": 3}})
    assert told == "Quota exceeded for instances: Requested 3, but already used 0 of 2 instances"
    await cloud.alice.create(**many)  # as many as the quota allows
    names = {server["name"] for server in await cloud.alice.get("servers")}
    assert names == {"web-1", "web-2"}
    await cloud.alice.refused(403, "POST", "servers", {"server": {**many, "max_count": 1}})
