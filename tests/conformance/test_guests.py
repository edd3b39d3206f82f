"""The disks of real guests: with the printed QEMU options, and under each compute driver."""

import re
import shlex
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from compute.driver.interface import MirrorPhase
from compute.protocol.desired_state import Disk
from tests.cloud.guest_kernel import run_in_guest
from tests.cloud.volume_commands import run
from tests.compute.adapted_rigs import XenRig
from tests.compute.conftest import IMAGE
from tests.compute.rigs import CLOUD, LibvirtRig, QemuRig, guest, new_id
from tests.conformance.blocks import DEADLINE_S, SIZE_BYTES, Blocks, read
from tests.conformance.store import FIRST, printed_options

pytestmark = [pytest.mark.long, pytest.mark.sandbox, pytest.mark.guest]

RIGS = {"qemu": QemuRig, "libvirt": LibvirtRig, "xen": XenRig}
ENDED = re.compile(rb"copy ended with status (\d)")


@pytest.fixture(scope="module")
def copying_image(tmp_path_factory):
    """The tiny image, changed to run copy_disk.sh instead of its start script."""
    folder = tmp_path_factory.mktemp("image")
    run("qemu-img", "convert", "-O", "raw", IMAGE, image := folder / "image")
    with image.open("rb") as file:
        root_sector = int.from_bytes(file.read(512)[470:474], "little")  # the second partition
    script = Path(__file__).with_name("copy_disk.sh")
    (folder / "commands").write_text(f"cd etc\nrm start\nwrite {script} start\n")
    run("debugfs", "-w", "-f", folder / "commands", f"{image}?offset={root_sector * 512}")
    return image


@pytest.fixture(scope="module")
def source(store):
    """A volume that holds FIRST."""
    store.write(name := store.create(), FIRST)
    return name


def disk_of(store, name, *, is_read_only=False):
    uri = store.attach(name, is_read_only=is_read_only).uri
    return Disk(id=new_id(), uri=uri, is_read_only=is_read_only)


async def run_copy(driver, guest_id):
    """Let a guest run until it has copied its disk."""
    await driver.resume(guest_id)
    with trio.fail_after(DEADLINE_S):
        while not ENDED.search(console := await driver.read_console(guest_id, 10_000)):
            await trio.sleep(0.1)
    assert ENDED.search(console)[1] == b"0", console


def test_fio_in_a_guest(store, tmp_path):
    name = store.create()
    options = printed_options(store.attach(name), "qemu-system-x86_64")
    run_in_guest(shlex.join(FIRST.command(Path("/dev/vda"))), tmp_path, *options)
    store.check_export(name, FIRST)


@pytest.mark.parametrize("kind", RIGS)
def test_a_guest_reads_and_writes_under_each_driver(store, source, copying_image, tmp_path, kind):
    async def copy(rig):
        server = guest(rig.new_disk(boots=True), *disks, memory_mib=256)
        async with rig.open() as driver:
            await driver.start(CLOUD, server, {})
            try:
                await run_copy(driver, server.id)
            finally:
                await driver.forget(server.id)

    target = store.create()
    store.drop_caches()
    disks = disk_of(store, source, is_read_only=True), disk_of(store, target)
    with closing(RIGS[kind](tmp_path, copying_image)) as rig:
        trio.run(copy, rig)
    store.check_export(target, FIRST)


def test_a_volume_is_swapped_while_its_guest_writes(store, source, copying_image, tmp_path):
    async def swap(rig):
        server = guest(rig.new_disk(boots=True), source_disk, old_disk, memory_mib=256)
        async with rig.open() as driver:
            await driver.start(CLOUD, server, {})
            try:
                await driver.start_mirror(server.id, replace(old_disk, swap_uri=new_uri))
                await run_copy(driver, server.id)
                with trio.fail_after(DEADLINE_S):
                    while await mirror_phase(driver, server.id) is MirrorPhase.COPYING:
                        await trio.sleep(0.1)
                await driver.sync_mirror(server.id, old_disk.id)
                await driver.end_mirror(server.id, replace(old_disk, uri=new_uri), switches=True)
            finally:
                await driver.forget(server.id)

    async def mirror_phase(driver, guest_id):
        return (await driver.find())[guest_id].mirrors[old_disk.id].phase

    old, new = store.create(2 * SIZE_BYTES), store.create(2 * SIZE_BYTES)
    source_disk, old_disk = disk_of(store, source, is_read_only=True), disk_of(store, old)
    new_uri = store.attach(new).uri
    untouched = Blocks(seed=3)  # The guest writes the first half, and this is the second.
    untouched.write(old_disk.uri, f"--offset={SIZE_BYTES}")
    with closing(QemuRig(tmp_path, copying_image)) as rig:
        trio.run(swap, rig)
    store.drop_caches()
    content = read(store.attach(new, is_read_only=True).uri, 2 * SIZE_BYTES)
    FIRST.check(content[:SIZE_BYTES])
    untouched.check(content[SIZE_BYTES:])
