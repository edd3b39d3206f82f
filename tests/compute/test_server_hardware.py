"""Servers' hardware records and NVRAM, through the API, on simulated hosts."""

from dataclasses import replace

import pytest
import trio

from atoll.failures import InvalidError
from atoll.sql.transaction import SYSTEM
from compute import model
from compute.agent import nvram as agent_nvram
from compute.driver.interface import Phase
from compute.protocol.hardware import Hardware
from compute.service import hardware, servers
from compute.service.requirements import hardware_for
from compute.service.sagas import evacuate
from tests.compute.capable_host import Host
from tests.compute.nova import no_tap, nova
from tests.compute.simulated_driver import SimulatedDriver
from tests.compute.test_server_moves import Server, eventually

WINDOWS = {"os_secure_boot": "required", "hw_tpm_version": "2.0", "os_type": "windows"}
LIVE = {"block_migration": False, "disk_over_commit": False}


@pytest.fixture
async def cloud(tmp_path, monkeypatch):
    monkeypatch.setattr(evacuate, "FENCE_S", 0)
    monkeypatch.setattr(agent_nvram, "INTERVAL_S", 0.02)
    async with nova(tmp_path) as cloud:
        yield cloud


async def join(cloud, name, host):
    cloud.hosts[name] = host
    await cloud.join(name, host, no_tap)
    return host


async def launch(cloud, host, **properties):
    image = cloud.shelf.new_image(properties=properties)
    server_id = await cloud.admin.create(imageRef=image.id, availability_zone=f"nova:{host}")
    await cloud.admin.becomes(server_id, "ACTIVE")
    return Server(cloud, server_id)


async def record_of(server):
    return hardware.current(await server.cloud.compute.read(SYSTEM, servers.find, server.id))


async def refusal_of(server, action, body, status=400):
    path = f"servers/{server.id}/action"
    return await server.cloud.admin.refused(status, "POST", path, {action: body})


@pytest.mark.parametrize(
    ("properties", "specs", "requirements"),
    [
        ({"architecture": "AMD64", "hw_disk_bus": "", "hw_video_model": "qxl"}, {}, ""),
        ({"hw_firmware_type": "uefi", "hw_machine_type": "pc"}, {}, "uefi"),
        ({"hw_firmware_type": "uefi", "hw_disk_bus": "ide"}, {}, "ide uefi"),
        ({"hw_scsi_model": "lsilogic", "os_type": "windows"}, {}, ""),
        (WINDOWS, {}, "q35 secure-boot tpm uefi"),
        ({"os_secure_boot": "optional"}, {"os:secure_boot": "required"}, "q35 secure-boot uefi"),
        (
            {"hw_disk_bus": "sata", "hw_vif_model": "e1000"},
            {"hw:tpm_version": "2.0"},
            "e1000 sata tpm",
        ),
    ],
)
def test_properties_become_requirements(properties, specs, requirements):
    assert sorted(hardware_for(properties, specs).requirements) == requirements.split()


@pytest.mark.parametrize(
    ("properties", "message"),
    [
        ({"hw_architecture": "aarch64"}, "hw_architecture=aarch64 is not supported"),
        ({"hw_disk_bus": "usb"}, "Supported: virtio, scsi, sata"),
        ({"hw_machine_type": "q35,accel=xen"}, "hw_machine_type=q35,accel=xen is not"),
        ({"hw_mem_encryption": "True"}, "hw_mem_encryption=true is not"),
        ({"os_secure_boot": "required", "hw_firmware_type": "bios"}, "Secure boot needs"),
        ({"hw_machine_type": "q35", "hw_cdrom_bus": "ide"}, "has no hw_cdrom_bus=ide"),
        ({"hw_machine_type": "q35", "hw_disk_bus": "ide"}, "has no hw_disk_bus=ide"),
        ({"hw_scsi_model": "lsilogic", "hw_disk_bus": "scsi"}, "hw_scsi_model=lsilogic is not"),
        ({"hw_tpm_model": "tpm-crb"}, "hw:tpm_model=tpm-tis conflicts with the image's"),
    ],
)
def test_impossible_requirements_are_refused(properties, message):
    with pytest.raises(InvalidError, match=message):
        hardware_for(properties, {"hw:tpm_model": "tpm-tis"})


@pytest.mark.slow
async def test_only_a_host_that_meets_the_requirements_gets_the_server(cloud):
    await cloud.simulate("old")
    await join(cloud, "bios", Host(devices=("q35", "sata", "tpm")))
    arm = {"name": "a", "flavorRef": "1"}
    arm["imageRef"] = cloud.shelf.new_image(properties={"architecture": "aarch64"}).id
    assert "architecture=aarch64" in await cloud.alice.refused(
        400, "POST", "servers", {"server": arm}
    )
    blank = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
    on_scsi = {"name": "a", "flavorRef": "1", "imageRef": cloud.shelf.new_image().id}
    on_scsi["block_device_mapping_v2"] = [{**blank, "disk_bus": "scsi"}]
    assert "hw_disk_bus" in await cloud.alice.refused(400, "POST", "servers", {"server": on_scsi})
    windows = cloud.shelf.new_image(properties=WINDOWS).id
    failed = await cloud.alice.becomes(await cloud.alice.create(imageRef=windows), "ERROR")
    assert "1 lacks support for secure-boot, uefi" in failed["fault"]["message"]

    server = await launch(cloud, "bios", hw_disk_bus="sata")
    assert "lacks support for secure-boot" in await refusal_of(
        server, "rebuild", {"imageRef": windows}
    )
    assert "lacks support for sata" in await refusal_of(server, "migrate", None)
    path = f"servers/{server.id}/os-volume_attachments"
    body = {"volumeAttachment": {"volumeId": cloud.shelf.new_volume("admins")}}
    assert "Stop it first" in await cloud.admin.refused(409, "POST", path, body)
    await server.do("os-stop", becomes="SHUTOFF")
    assert (await cloud.admin.do("POST", path, body, 200))["volumeAttachment"][
        "device"
    ] == "/dev/sdb"


@pytest.mark.slow
async def test_requests_that_booted_in_earlier_releases_still_do(cloud):
    await cloud.simulate("old")
    assert await record_of(await launch(cloud, "old", os_type="windows")) == Hardware()

    image = cloud.shelf.new_image(properties={"hw_disk_bus": "scsi"}).id
    root = {"source_type": "image", "destination_type": "local", "uuid": image, "boot_index": 0}
    mappings = [{**root, "disk_bus": "virtio"}]
    server_id = await cloud.admin.create(imageRef=image, block_device_mapping_v2=mappings)
    await cloud.admin.becomes(server_id, "ACTIVE")

    await join(cloud, "new", Host())
    server = await launch(cloud, "new", hw_disk_bus="ide")
    body = {"volumeAttachment": {"volumeId": cloud.shelf.new_volume("admins")}}
    await cloud.admin.do("POST", f"servers/{server.id}/os-volume_attachments", body, 200)
    disks = await cloud.compute.read(SYSTEM, servers.disks_of, server.id)
    assert [disk["device"] for disk in disks] == ["/dev/sda", "/dev/vda"]
    shown = await cloud.admin.at("2.3").get(f"servers/{server.id}")
    assert shown["OS-EXT-SRV-ATTR:root_device_name"] == "/dev/sda"


@pytest.mark.slow
async def test_new_servers_get_the_best_shared_cpu_and_keep_it(cloud):
    await join(cloud, "a", Host())
    first = await launch(cloud, "a")
    await join(cloud, "b", Host("Westmere"))
    second = await launch(cloud, "a")
    assert [(await record_of(server)).cpu for server in (first, second)] == ["Haswell", "Westmere"]
    assert "lacks the CPU features avx2" in await refusal_of(first, "migrate", None)
    assert (await second.do("os-migrateLive", {"host": "b", **LIVE}))["OS-EXT-SRV-ATTR:host"] == "b"


@pytest.mark.slow
async def test_a_server_of_an_old_agent_keeps_its_hardware_in_both_directions(cloud):
    old = SimulatedDriver(boot_s=0)
    old._host = replace(old._host, cpu="Nehalem")
    await join(cloud, "old", old)
    new = await join(cloud, "new", Host())
    server = await launch(cloud, "old")
    await server.do("os-migrateLive", {"host": "new", **LIVE})
    await server.do("reboot", {"type": "HARD"})
    before = await record_of(server)
    assert (before.generation, before.cpu, sorted(before.slots.values())) == (0, "Nehalem", [4, 5])

    await server.do("os-stop", becomes="SHUTOFF")
    body = {"volumeAttachment": {"volumeId": cloud.shelf.new_volume("admins")}}
    await cloud.admin.do("POST", f"servers/{server.id}/os-volume_attachments", body, 200)
    await eventually(lambda: cloud.compute.read(SYSTEM, lambda tx: not tx.count(model.sagas)))
    await server.do("os-start")
    assert len(new.desired(server.id).disks) == 2
    assert before.slots.items() < (await record_of(server)).slots.items()
    await server.do("os-migrateLive", {"host": "old", **LIVE})
    assert old._guests[server.id].guest.hardware is None


@pytest.mark.long
async def test_nvram_follows_a_server_and_ends_with_it(cloud, monkeypatch):
    async def stored():
        return await cloud.compute.read(SYSTEM, lambda tx: tx.where(model.nvram))

    a = await join(cloud, "a", Host())
    server = await launch(cloud, "a", **WINDOWS)
    b = await join(cloud, "b", Host())
    parts = a.nvram[server.id] = {"uefi": b"boot order", "tpm": b"keys"}
    await eventually(stored)
    await server.silence("a")
    await server.do("evacuate", {})
    assert b.nvram[server.id] == parts
    stale = {"server": server.id, "host": "a", "parts": {"tpm": ""}}
    before = await stored()
    await cloud.bus.call("compute.nvram", stale, deadline_s=5)
    assert await stored() == before

    # The last change before a shelve is saved, even if it cannot be read at first.
    monkeypatch.setattr(agent_nvram, "INTERVAL_S", 3600)
    b.is_readable = False
    await trio.sleep(0.05)
    parts = b.nvram[server.id] = {**parts, "tpm": b"more keys"}
    await cloud.admin.act(server.id, "shelve")

    async def is_silent():
        row = await cloud.compute.read(SYSTEM, servers.find, server.id)
        # A halted guest is reported like this too, just before the agent destroys it once.
        is_destroyed = (await b.find())[server.id].phase is Phase.DEAD
        return is_destroyed and row["found"]["phase"] == Phase.SILENT

    await eventually(is_silent)
    with monkeypatch.context() as patch:  # the agent waits, instead of destroying it in a loop
        patch.setattr(b, "cut_power", lambda _id: pytest.fail("the guest is already off"))
        b._change.set()
        await trio.sleep(0.1)
    b.is_readable = True
    b._change.set()
    await cloud.admin.becomes(server.id, "SHELVED_OFFLOADED")
    assert not b.nvram
    await server.do("unshelve")
    assert b.nvram[server.id] == parts

    await server.do("rebuild", {"imageRef": cloud.shelf.new_image(properties=WINDOWS).id})
    assert b.nvram[server.id] == {"tpm": b"more keys"}
    await cloud.admin.do("DELETE", f"servers/{server.id}", status=204)
    await cloud.admin.becomes(server.id, "DELETED")
    assert await stored() == []


@pytest.mark.long
async def test_rebuild_and_rescue_take_an_iso_as_a_cd(cloud):
    host = Host()
    agent = await cloud.join("a", host, no_tap)
    server = await launch(cloud, "a")
    own, (old_root,) = await record_of(server), cloud.shelf.volumes
    iso = cloud.shelf.new_image(is_iso=True, properties={"hw_firmware_type": "uefi"}).id
    create = cloud.shelf.create

    async def create_after_a_report(*args, **options):  # of the stopped guest's own hardware
        await cloud.compute.handle_report(replace(await agent._report(), guests=await host.find()))
        await create(*args, **options)

    cloud.shelf.create = create_after_a_report
    await server.do("rescue", {"rescue_image_ref": iso}, "RESCUE")
    desired = host.desired(server.id)
    assert [disk.is_cd for disk in desired.disks] == [True, False]
    assert (desired.hardware.firmware, desired.hardware.nvram_parts) == ("uefi", ())
    assert desired.hardware.chipset == "q35"
    await server.do("unrescue")
    assert host.desired(server.id).hardware == own

    assert (await server.do("rebuild", {"imageRef": iso}))["image"]["id"] == iso
    root, cd = await cloud.compute.read(SYSTEM, servers.disks_of, server.id)
    assert (root["source"], cd["source"]) == ({}, {"image_id": iso})
    assert cloud.shelf.volumes.keys() == {root["volume_id"], cd["volume_id"]} - {old_root}
    desired = host.desired(server.id)
    assert [disk.is_cd for disk in desired.disks] == [False, True]
    assert desired.hardware.nvram_parts == ("uefi",)
