"""What agents rely on, whichever driver runs the guests."""

from collections.abc import Callable, Iterator
from contextlib import aclosing, suppress
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from atoll.errors import OperatorError
from compute.driver.interface import Console, Driver, DriverError, Feature, Found, Phase
from compute.driver.loader import ENTRY_POINTS, find_driver
from compute.driver.streams import Buffered, SocketEnd
from compute.protocol.desired_state import Guest
from tests.compute.adapted_rigs import VsphereRig, XenRig
from tests.compute.rigs import (
    CLOUD,
    PATIENCE_S,
    LibvirtRig,
    QemuRig,
    Rig,
    SimulatedRig,
    guest,
    has_booted,
    new_id,
)

QEMU = pytest.param("qemu", marks=[pytest.mark.sandbox, pytest.mark.guest, pytest.mark.slow])
ADAPTED = {"xen": XenRig, "vsphere": VsphereRig}
OPTIONAL = {"libvirt": LibvirtRig, **ADAPTED}
LONG = [pytest.param(name, marks=[pytest.mark.sandbox, pytest.mark.long]) for name in OPTIONAL]


@pytest.fixture(params=["simulated", QEMU, *LONG])
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Rig]:
    if request.param == "simulated":
        yield SimulatedRig()
        return
    kind = OPTIONAL.get(request.param, QemuRig)
    rig = kind(tmp_path, request.getfixturevalue("tiny_image"))
    yield rig
    rig.close()


async def becomes(driver: Driver, guest_id: str, is_so: Callable[[Found], bool]) -> Found:
    """Return how a guest is once it is so, looking again only when the driver says so."""
    with trio.fail_after(PATIENCE_S):
        while not is_so(found := (await driver.find())[guest_id]):
            await driver.changed()
    return found


async def need(driver: Driver, feature: Feature) -> None:
    if feature not in (await driver.describe()).features:
        pytest.skip(f"this driver says that it has no {feature}")


async def phase(driver: Driver, guest_id: str) -> Phase:
    return (await driver.find())[guest_id].phase


async def test_a_guest_runs_only_when_it_is_told_to(rig: Rig) -> None:
    async with rig.open() as driver:
        disk = rig.new_disk()
        one = guest(disk, starts=3)
        await driver.start(CLOUD, one, {})
        (found,) = (await driver.find()).values()
        assert (found.phase, found.cloud, found.starts) == (Phase.READY, CLOUD, 3)
        assert (found.devices, found.vcpus, found.memory_mib) == ({disk.id}, 1, 128)
        await driver.resume(one.id)
        await driver.start(CLOUD, one, {})
        assert await phase(driver, one.id) is Phase.RUNNING
        await driver.pause(one.id)
        assert await phase(driver, one.id) is Phase.PAUSED
        await driver.resume(one.id)
        await driver.cut_power(one.id)
        await driver.cut_power(one.id)
        assert await phase(driver, one.id) is Phase.DEAD
        with pytest.raises(DriverError, match="it is switched off"):
            await driver.resume(one.id)
        await driver.forget(one.id)
        await driver.forget(one.id)
        assert await driver.find() == {}


async def test_a_lost_disk_is_the_reason(rig: Rig) -> None:
    async with rig.open() as driver:
        disk, other = rig.new_disk(), rig.new_disk()
        one = guest(other)
        rig.lose(disk)
        with pytest.raises(DriverError, match=disk.uri.partition("=")[2]):
            await driver.start(CLOUD, guest(disk), {})
        assert [found.phase for found in (await driver.find()).values()] == [Phase.DEAD]
        await driver.start(CLOUD, one, {})
        with pytest.raises(DriverError, match=disk.uri.partition("=")[2]):
            await driver.plug_disk(one.id, disk)
        found = (await driver.find())[one.id]
        assert found.devices == {other.id}
        assert not found.halves
        await driver.forget(one.id)


async def test_guests_outlive_their_driver(rig: Rig) -> None:
    one = guest(rig.new_disk())
    async with rig.open() as driver:
        await driver.start(CLOUD, one, {})
        await driver.resume(one.id)
        before = await driver.find()
    async with rig.open() as driver:
        assert await driver.find() == before
        rig.kill(one.id)
        await becomes(driver, one.id, lambda found: found.phase is Phase.DEAD)
        await driver.start(CLOUD, one, {})
        assert await phase(driver, one.id) is Phase.READY
        await driver.forget(one.id)


@pytest.mark.sample(rig=["simulated"])  # test_first_steps.py boots a guest in `make test-full`
async def test_a_guest_that_has_booted_does_what_it_is_asked(rig: Rig) -> None:
    async with rig.open() as driver:
        first, second, port_id = rig.new_disk(boots=True), rig.new_disk(), new_id()
        one = guest(first, ports=(port_id,))
        await driver.start(CLOUD, one, {port_id: rig.new_tap()})
        await driver.resume(one.id)
        if rig.boots:
            await has_booted(driver, one.id)
        other_port = new_id()
        await driver.plug_disk(one.id, second)
        await driver.plug_disk(one.id, second)
        await driver.plug_port(one.id, other_port, rig.new_tap())
        found = (await driver.find())[one.id]
        assert found.devices == {first.id, port_id, second.id, other_port}
        for device_id in (second.id, port_id):
            while device_id in found.devices | found.halves:
                await driver.unplug(one.id, device_id)
                with trio.move_on_after(1):
                    await driver.changed()
                found = (await driver.find())[one.id]
        assert found.devices == {first.id, other_port}
        await driver.plug_disk(one.id, second)
        await driver.press_power(one.id)
        await becomes(driver, one.id, lambda found: found.phase is Phase.HALTED)
        await driver.forget(one.id)


@pytest.mark.parametrize("rig", [one for one in LONG if "libvirt" in one.values], indirect=True)
async def test_a_guest_that_releases_a_disk_while_it_is_observed_is_not_silent(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    from compute.driver.libvirt import domain  # an optional dependency

    disk, targets_of = rig.new_disk(), domain.targets_of
    one = guest(disk)
    async with rig.open() as driver:
        await driver.start(CLOUD, one, {})
        monkeypatch.setattr(domain, "targets_of", lambda xml: targets_of(xml) | {"gone": "vdz"})
        found = (await driver.find())[one.id]
        assert (found.phase, set(found.sizes_bytes)) == (Phase.READY, {disk.id})
        await driver.forget(one.id)


async def test_a_suspended_guest_comes_back_until_its_power_is_cut(rig: Rig) -> None:
    one = guest(rig.new_disk())
    async with rig.open() as driver:
        await need(driver, Feature.SUSPEND)
        await driver.start(CLOUD, one, {}, bytes(4096))
        await driver.resume(one.id)
        await driver.suspend(one.id)
        await driver.suspend(one.id)
    async with rig.open() as driver:
        assert await phase(driver, one.id) is Phase.SAVED
        await driver.start(CLOUD, one, {})
        assert await phase(driver, one.id) is Phase.PAUSED
        await driver.resume(one.id)
        rig.kill(one.id)  # what was saved no longer fits its disk
        await becomes(driver, one.id, lambda found: found.phase is Phase.DEAD)
        await driver.start(CLOUD, one, {})
        await driver.suspend(one.id)
        await driver.cut_power(one.id)
        assert await phase(driver, one.id) is Phase.DEAD
        await driver.forget(one.id)


async def test_a_guest_answers_questions_and_learns_that_its_disk_grew(rig: Rig) -> None:
    disk = rig.new_disk()
    one = guest(disk, vcpus=2)
    async with rig.open() as driver:
        await driver.start(CLOUD, one, {}, bytes(4096))
        await driver.resume(one.id)
        if rig.driver in ADAPTED:
            with pytest.raises(DriverError, match="only a console log"):
                await driver.open_console(one.id, Console.VNC)
            await driver.forget(one.id)
            pytest.skip("this driver refuses all of these")
        async with aclosing(await driver.open_console(one.id, Console.VNC)) as screen:
            assert await screen.receive() == b"RFB 003.008\n"
        used = await driver.diagnose(one.id)
        assert (len(used.cpu_times_ns), used.memory_mib, set(used.disks)) == (2, 128, {disk.id})
        with pytest.raises(DriverError, match="hw_qemu_guest_agent"):
            await driver.set_password(one.id, "root", "secret")
        larger = replace(disk, size_bytes=2**28)
        rig.grow(larger)
        await driver.grow_disk(one.id, larger)
        assert (await driver.find())[one.id].sizes_bytes == {disk.id: 2**28}
        await driver.interrupt(one.id)
        await driver.forget(one.id)


async def move(rig: Rig, source: Driver, destination: Driver, one: Guest) -> str:
    """Send a guest to another host; return why that does not have it, if so."""
    out, into = (Buffered(SocketEnd(end)) for end in trio.socket.socketpair())

    async def send() -> None:
        async with aclosing(out):
            with suppress(DriverError):
                await source.send(one.id, out)

    async with trio.open_nursery() as nursery, aclosing(into):
        nursery.start_soon(send)
        try:
            await destination.receive(CLOUD, one, {id_: rig.new_tap() for id_ in one.ports}, into)
        except DriverError as error:
            return str(error)
    return ""


async def test_a_guest_moves_with_all_that_it_was_given(rig: Rig) -> None:
    first, second, lost, port_id = rig.new_disk(), rig.new_disk(), rig.new_disk(), new_id()
    one = guest(first, ports=(port_id,), grows=True, has_agent=True)
    async with rig.open("other") as source, rig.open() as destination:
        await need(source, Feature.LIVE_MIGRATION)
        await source.start(CLOUD, one, {port_id: rig.new_tap()}, bytes(4096))
        await source.resume(one.id)
        await source.plug_disk(one.id, second)
        assert (await source.find())[one.id].can_grow_to(3, 512)
        for size in ((2, 256), (3, 512), (3, 512)):
            await source.grow(one.id, *size)
        disks = (replace(first, id=new_id()), replace(second, id=new_id()))
        one = replace(one, vcpus=3, memory_mib=512, disks=disks)
        rig.lose(lost)
        astray = replace(one, disks=(disks[0], replace(second, uri=lost.uri)))
        assert lost.uri.partition("=")[2] in await move(rig, source, destination, astray)
        assert await phase(destination, one.id) is Phase.DEAD
        await becomes(source, one.id, lambda found: found.progress is None)
        await source.resume(one.id)
        assert await move(rig, source, destination, one) == ""
        assert await phase(source, one.id) is Phase.SENT
        found = (await destination.find())[one.id]
        assert (found.phase, found.vcpus, found.memory_mib) == (Phase.PAUSED, 3, 512)
        assert found.devices == {disks[0].id, disks[1].id, port_id}
        await source.forget(one.id)
        await destination.resume(one.id)
        assert (await destination.find())[one.id].can_grow_to(8, 1024)
        await destination.forget(one.id)


@pytest.mark.parametrize("rig", [QEMU], indirect=True)
async def test_a_guest_pauses_for_its_migration_if_qemu_would_miss_its_writes(rig: Rig) -> None:
    one = guest(rig.new_disk(boots=True))
    out, into = (Buffered(SocketEnd(end)) for end in trio.socket.socketpair())
    async with rig.open() as source, aclosing(out), aclosing(into):
        host = await source.describe()
        is_affected = host.accelerator == "tcg" and host.version < 9_000_000
        await source.start(CLOUD, one, {}, bytes(4096))
        await source.resume(one.id)
        # Unused memory nearly fits into the sockets. QEMU would then begin the last stage of the
        # migration, in which its monitor does not answer until the rest has been read.
        await has_booted(source, one.id)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(source.send, one.id, out)
            for _ in range(3):
                await into.receive_frame()
            await into.receive()  # the rest of its memory does not fit into the sockets
            with trio.fail_after(PATIENCE_S):  # a busy machine can miss the monitor's deadline
                while (observed := await phase(source, one.id)) is Phase.SILENT:
                    await trio.sleep(0.05)
            assert observed is (Phase.PAUSED if is_affected else Phase.RUNNING)
            nursery.cancel_scope.cancel()
        await becomes(source, one.id, lambda found: found.progress is None)
        await source.resume(one.id)
        assert await phase(source, one.id) is Phase.RUNNING
        await source.forget(one.id)


def test_other_packages_bring_drivers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    package = tmp_path / "mine-1.dist-info"
    package.mkdir()
    (package / "entry_points.txt").write_text(
        f"[{ENTRY_POINTS}]\nmine = tests.compute.rigs:guest\nodd = nil:x\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    assert find_driver("mine") is guest
    with pytest.raises(OperatorError, match="odd needs the module nil"):
        find_driver("odd")
    with pytest.raises(OperatorError, match=r"no 'bhyve'; there are qemu, libvirt, .*, mine"):
        find_driver("bhyve")
