"""Aggregates, bookings and drift; and the parts of the API that tempest does not reach."""

import random
import uuid
from base64 import b64encode, encodebytes
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
from cryptography.x509 import load_pem_x509_certificate
from sqlalchemy import select

from atoll.sql.transaction import SYSTEM
from compute import model
from compute.protocol.desired_state import Guest, Power
from compute.service import duties, servers
from compute.service.hosts import allocations
from compute.service.scheduler import Request, choose_each
from compute.service.transaction import Transaction
from tests.compute.nova import Nova, nova
from tests.compute.test_server_moves import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[Nova]:
    async with nova(tmp_path) as cloud:
        for name in "ab":
            await cloud.simulate(name, memory_mib=512 + 1024, boot_s=0)
        yield cloud


async def test_parallel_clients_book_no_room_twice(cloud: Nova) -> None:
    image, cloud.limits.given["alice"] = cloud.shelf.new_image(), {"instances": -1, "cores": -1}
    async with trio.open_nursery() as clients:
        for _ in range(32):
            clients.start_soon(lambda: cloud.alice.create(imageRef=image.id))
    found = await cloud.admin.get("servers/detail?all_tenants")
    assert sorted(filter(None, (one["OS-EXT-SRV-ATTR:host"] for one in found))) == list("aabb")


async def test_the_shortlist_has_whom_all_hosts_would_choose(cloud: Nova) -> None:
    def run(transaction: Transaction) -> None:
        pick = random.Random(1).choice
        for number in range(120):
            transaction.insert(
                model.hosts,
                name=f"h{number}",
                zone=pick("xy"),
                heard_ms=pick((0, *[transaction.now_ms] * 3)),
                vcpus=pick((1, 2, 8)),
                memory_mib=pick(range(0, 8192, 512)),
                labels=pick(({"ssd": ["yes"]}, *[{}] * 9)),
            )
        everybody = allocations._candidates(transaction, select(model.hosts), {})
        for _ in range(40):
            ids = "klmnopqr"[: pick((1, 3, 8))]
            request = Request(
                vcpus=pick((1, 2)),
                memory_mib=pick((512, 4096)),
                zone=pick(("", "x")),
                labels=pick(({}, {"ssd": "yes"})),
                policy=pick(
                    ("", "affinity", "anti-affinity", "soft-affinity", "soft-anti-affinity")
                ),
            )
            short = allocations._shortlist(transaction, request, len(ids))
            assert choose_each(short, request, ids) == choose_each(everybody, request, ids)

    await cloud.compute.write(SYSTEM, run)


async def test_aggregates_make_zones_and_keep_hosts_for_some(cloud: Nova) -> None:
    admin, image = cloud.admin, cloud.shelf.new_image().id
    for zone in ("east", "west"):
        await admin.do(
            "POST", "os-aggregates", {"aggregate": {"name": zone, "availability_zone": zone}}, 200
        )
    east, west, host = "os-aggregates/1/action", "os-aggregates/2/action", {"host": "b"}
    await admin.do("POST", east, {"add_host": host}, 200)
    assert "zones east and west" in await admin.refused(409, "POST", west, {"add_host": host})
    labels = {"ssd": "yes", "filter_tenant_id": "carol, alice"}
    await admin.do("POST", east, {"set_metadata": {"metadata": labels}}, 200)
    specs = {"extra_specs": {"aggregate_instance_extra_specs:ssd": "yes"}}
    await admin.do("POST", "flavors/1/os-extra_specs", specs, 200)
    fault = (await cloud.bob.becomes(await cloud.bob.create(imageRef=image), "ERROR"))["fault"]
    assert "1 does not match the extra specs, 1 is reserved for other projects" in fault["message"]
    server_id = await cloud.alice.create(imageRef=image, availability_zone="east")
    assert (await admin.becomes(server_id, "ACTIVE"))["OS-EXT-SRV-ATTR:host"] == "b"
    assert "pinned" in await admin.refused(409, "POST", east, {"remove_host": host})
    assert "hosting instances" in await admin.refused(409, "DELETE", "os-services/2")
    await admin.do("PUT", "os-services/disable", {**host, "binary": "nova-compute"}, 200)
    assert (await admin.at("2.16").get(f"servers/{server_id}"))["host_status"] == "MAINTENANCE"


async def test_an_unknown_guest_ends_only_when_the_operator_says_so(cloud: Nova) -> None:
    stray, driver = (
        Guest(id=str(uuid.uuid4()), power=Power.ON, vcpus=1, memory_mib=64),
        cloud.hosts["a"],
    )
    await driver.start(cloud.cloud, stray, {})
    driver.crash(stray.id)
    (drift,) = await eventually(lambda: cloud.admin.get("os-drift"))
    assert (drift["kind"], drift["server_id"]) == ("unknown guest", stray.id)
    assert await cloud.admin.do("POST", "os-drift/action", {"mend": {}}, 200) == {"drift": []}
    await cloud.admin.do("POST", "os-drift/action", {"mend": {"end_unknown": True}}, 200)

    async def is_gone() -> bool:
        return not await driver.find()

    await eventually(is_gone)


async def test_a_build_that_fails_keeps_the_volume_that_its_user_brought(cloud: Nova) -> None:
    volume_id, cloud.shelf.broken = cloud.shelf.new_volume("alice"), "The store is full."
    cloud.shelf.change(volume_id, is_bootable=True)
    mappings = [
        {"uuid": volume_id, "boot_index": 0, "delete_on_termination": True},
        {"source_type": "blank", "volume_size": 1},
    ]
    await cloud.alice.becomes(await cloud.alice.create(block_device_mapping_v2=mappings), "ERROR")
    assert cloud.shelf.volumes[volume_id].volume.status == "available"


async def test_a_root_volume_is_overwritten_only_by_who_means_it(cloud: Nova) -> None:
    old, new = cloud.shelf.new_image().id, {"imageRef": cloud.shelf.new_image().id}
    root = {"uuid": old, "source_type": "image", "boot_index": 0}
    id_ = await cloud.alice.create(block_device_mapping_v2=[root])
    await cloud.alice.becomes(id_, "ACTIVE")
    await cloud.alice.refused(400, "POST", f"servers/{id_}/action", {"rebuild": new})
    await cloud.alice.at("2.93").act(id_, "rebuild", new)
    assert (await cloud.alice.becomes(id_, "ACTIVE"))["image"] == ""
    (stored,) = cloud.shelf.volumes.values()
    assert stored.volume.image_metadata == {"image_id": new["imageRef"]}


async def test_the_newest_microversion(cloud: Nova) -> None:
    alice, admin, script = cloud.alice.at("latest"), cloud.admin.at("latest"), b"#!/bin/sh\r\n" * 20
    image = cloud.shelf.new_image(properties={"hw_qemu_guest_agent": "yes"})
    told = {"name": "Web (a+)+\N{NO-BREAK SPACE}1", "tags": ["x", "y"], "networks": "auto"}
    id_ = await alice.create(imageRef=image.id, user_data=encodebytes(script).decode(), **told)
    shown, path = await admin.becomes(id_, "ACTIVE"), f"servers/{id_}"
    assert shown["OS-EXT-SRV-ATTR:user_data"] == b64encode(script).decode()
    assert shown["OS-EXT-SRV-ATTR:hostname"] == "web-a1"
    counts = {
        "tags=x,y": 1,
        "tags=x,z": 0,
        "tags-any=x,z": 1,
        "not-tags-any=x,z": 0,
        "name=(a%2B)%2B": 1,
        "name=[": 0,
    }
    assert {query: len(await alice.get(f"servers?{query}")) for query in counts} == counts
    await alice.refused(400, "GET", "servers?colour=red")
    await alice.act(id_, "changePassword", {"adminPass": "s3cret"})
    assert cloud.hosts["a"].passwords == {(id_, "root"): "s3cret"}
    await alice.act(id_, "trigger_crash_dump")
    assert (await alice.do("GET", f"{path}/os-load", status=200))["num_disks"] == 1
    serial = {"remote_console": {"protocol": "serial", "type": "serial"}}
    url = (await alice.do("POST", f"{path}/remote-consoles", serial, 200))["remote_console"]["url"]
    assert (await admin.get(f"os-console-auth-tokens/{url.partition('=')[2]}"))[
        "instance_uuid"
    ] == id_
    boot = {"state": "failed", "step": "runcmd", "exit_code": 3, "message": ""}
    await cloud.compute.write(SYSTEM, servers.change, id_, first_boot=boot)
    shown = await alice.get(f"{path}?with_first_boot")
    assert shown["fault"]["message"] == "The first boot failed in runcmd with exit code 3."
    assert shown["atoll:first_boot"] == boot
    *_, made = await alice.get(f"{path}/os-instance-actions")
    events = (await alice.get(f"{path}/os-instance-actions/{made['request_id']}"))["events"]
    assert [one["result"] for one in events] == ["Success"] * 4
    cloud.wires.ports.clear()
    await duties.check_ports(cloud.compute)
    assert await cloud.compute.read(SYSTEM, servers.interfaces_of, id_) == []
    await admin.do(
        "PUT", "os-quota-sets/alice?user_id=alice-user", {"quota_set": {"cores": 1}}, 200
    )
    larger = {"resize": {"flavorRef": "3"}}
    assert "used 1 of 1 cores" in await alice.refused(403, "POST", f"{path}/action", larger)


async def test_certificates_are_signed_by_the_cloud(cloud: Nova) -> None:
    alice, asked = cloud.alice.at("2.2"), {"name": "win", "type": "x509"}
    made = (await alice.do("POST", "os-keypairs", {"keypair": asked}, 201))["keypair"]
    root = load_pem_x509_certificate((await alice.get("os-certificates/root"))["data"].encode())
    load_pem_x509_certificate(made["public_key"].encode()).verify_directly_issued_by(root)
    asked |= {"name": "saved", "public_key": "\ufeff" + made["public_key"].replace("\n", "\r\n")}
    kept = (await alice.do("POST", "os-keypairs", {"keypair": asked}, 201))["keypair"]
    assert kept["fingerprint"] == made["fingerprint"]
