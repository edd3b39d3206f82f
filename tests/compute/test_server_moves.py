"""Servers that grow, move and come back on two simulated hosts, also when steps fail."""

import math
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
import trio

from atoll.failures import ConflictError
from atoll.saga import Step
from atoll.sql.transaction import SYSTEM
from compute.agent.shutdown import shut_down
from compute.api.hosts import hypervisors
from compute.driver.interface import DriverError, Found, Phase
from compute.service import duties
from compute.service.hosts import hosts, reports
from compute.service.sagas import base, live_migration, rescue, resize, shelve
from compute.service.sagas import evacuate as evacuate_saga
from tests.compute.nova import PATIENCE_S, Nova, no_tap, nova
from tests.compute.simulated_driver import SimulatedDriver
from tests.storage.wrong_clocks import add_peer_to_cloud

pytestmark = pytest.mark.slow
LIVE = ("os-migrateLive", {})


@pytest.fixture(autouse=True)
def _no_wait_for_watchdogs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(evacuate_saga, "FENCE_S", 0)


async def eventually(is_so: Callable[[], Awaitable[object]]) -> Any:
    with trio.fail_after(PATIENCE_S):
        while not (found := await is_so()):
            await trio.sleep(0.02)
    return found


@dataclass
class Server:
    """The only server of a cloud."""

    cloud: Nova
    id: str

    async def do(self, action: str, facts: object = None, becomes: str = "ACTIVE") -> Any:
        """Return the server after an action."""
        answer = await self.cloud.admin.ask("POST", f"servers/{self.id}/action", {action: facts})
        assert answer.status < 300, answer
        return await self.cloud.admin.becomes(self.id, becomes)

    async def guests(self) -> dict[str, Found]:
        found = {name: await driver.find() for name, driver in self.cloud.hosts.items()}
        return {name: guests[self.id] for name, guests in found.items() if self.id in guests}

    async def is_only_on(self, host: str, memory_mib: int = 512) -> Found:
        """See that its guest, disks, ports and room are on one host and on no other."""
        cloud = self.cloud

        async def runs() -> bool:
            phases = {name: one.phase for name, one in (await self.guests()).items()}
            return phases == {host: Phase.RUNNING} and not await cloud.admin.get("os-drift")

        await eventually(runs)
        for stored in cloud.shelf.volumes.values():
            assert [one.host for one in stored.attachments.values()] == [host]
            assert stored.volume.status == "in-use"
        assert [(one.owner.host, one.others) for one in cloud.wires.ports.values()] == [
            (host, set())
        ]
        assert await self.used() == {host: memory_mib}
        found = (await self.guests())[host]
        assert (found.memory_mib, len(found.devices)) == (memory_mib, len(cloud.shelf.volumes) + 1)
        return found

    async def used(self) -> dict[str, int]:
        rows = await self.cloud.admin.get("os-hypervisors/detail")
        return {
            one["hypervisor_hostname"]: one["memory_mb_used"]
            for one in rows
            if one["memory_mb_used"]
        }

    async def is_on_its_way(self) -> str:
        """Begin a live migration that does not end by itself; return its path."""

        async def is_sending() -> Any:
            found = await self.cloud.admin.at("2.24").get(f"servers/{self.id}/migrations")
            return len(await self.guests()) == 2 and found

        for driver in self.cloud.hosts.values():
            driver.send_s = math.inf
        await self.cloud.admin.act(self.id, *LIVE)
        return f"servers/{self.id}/migrations/{(await eventually(is_sending))[0]['id']}"

    async def silence(self, host: str) -> None:
        """End the agent of a host, long ago; its guests go on."""

        async def is_down() -> bool:
            await self.cloud.compute.write(SYSTEM, hosts.change, host, heard_ms=1)
            await trio.sleep(0.2)  # a last report may be on its way
            return not await self.cloud.compute.read(SYSTEM, hosts.is_alive, host)

        self.cloud.running[host].cancel()
        await eventually(is_down)


async def new_server(cloud: Nova, **properties: str) -> Server:
    for name in "ab":
        await cloud.simulate(name, boot_s=0)
    server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image(properties=properties).id)
    await cloud.alice.becomes(server_id, "ACTIVE")
    return Server(cloud, server_id)


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Server]:
    async with nova(tmp_path) as cloud:
        yield await new_server(cloud)


def change_steps(monkeypatch: pytest.MonkeyPatch, cloud: Nova, saga: Any, steps: Any) -> None:
    runner = cloud.compute.on_saga.__self__
    monkeypatch.setitem(runner._sagas, saga.name, replace(saga, steps=tuple(steps)))


@pytest.mark.long
async def test_a_resize_holds_the_old_room_until_its_verdict(server: Server) -> None:
    await server.do("resize", {"flavorRef": "2"}, "VERIFY_RESIZE")
    await server.do("confirmResize")
    assert (await server.is_only_on("a", 2048)).starts == 2
    assert [one.volume.size_gib for one in server.cloud.shelf.volumes.values()] == [20]
    await server.do("resize", {"flavorRef": "1"}, "VERIFY_RESIZE")
    assert await server.used() == {"a": 2048}
    assert (await server.do("revertResize"))["flavor"]["id"] == "2"
    await server.do("migrate", None, "VERIFY_RESIZE")
    assert await server.used() == {"a": 2048, "b": 2048}
    await server.do("revertResize")
    await server.is_only_on("a", 2048)
    huge = "POST", f"servers/{server.id}/action", {"resize": {"flavorRef": "5"}}
    assert "2 hosts: 2 lack 512 MB of memory" in await server.cloud.alice.refused(400, *huge)
    statuses = [one["status"] for one in await server.cloud.admin.get("os-migrations")]
    assert statuses == ["reverted", "reverted", "confirmed"]


async def test_a_guest_that_takes_it_grows_without_a_reboot(tmp_path: Path) -> None:
    async with nova(tmp_path) as cloud:
        server = await new_server(cloud, hw_live_resize="true")
        await server.do("resize", {"flavorRef": "3"}, "VERIFY_RESIZE")
        await server.do("confirmResize")
        found = await server.is_only_on("a", 4096)
        assert (found.starts, found.vcpus, *found.sizes_bytes.values()) == (1, 2, 40 * 2**30)


async def test_a_live_migration_ends_on_exactly_one_host(server: Server) -> None:
    admin = server.cloud.admin.at("2.24")
    await server.do(*LIVE)
    await server.is_only_on("b")
    await admin.do("DELETE", await server.is_on_its_way())
    assert "cancelled" in (await admin.becomes(server.id, "ACTIVE"))["fault"]["message"]
    await server.is_only_on("b")
    await admin.do("POST", f"{await server.is_on_its_way()}/action", {"force_complete": None})
    assert "fault" not in await admin.becomes(server.id, "ACTIVE")
    assert (await server.is_only_on("a")).starts == 1
    await server.is_on_its_way()
    await server.do("forceDelete", None, "DELETED")
    assert (await server.guests(), await server.used(), server.cloud.shelf.volumes) == ({}, {}, {})


async def test_the_servers_of_a_silent_host_start_elsewhere(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud, evacuate = server.cloud, ("POST", f"servers/{server.id}/action", {"evacuate": {}})
    assert "still in use" in await cloud.admin.refused(400, *evacuate)
    monkeypatch.setattr(cloud.compute.contact, "is_steady", lambda _now_ms: False)
    await server.silence("a")
    assert (await duties.watch(cloud.compute))["stranded"] == 0, "control may have been deaf"
    await cloud.compute.write(SYSTEM, hosts.change, "b", vcpus_used=32)
    monkeypatch.setattr(cloud.compute.contact, "is_steady", lambda _now_ms: True)
    await duties.watch(cloud.compute)
    assert "1 lacks 1 vCPU" in (await cloud.alice.becomes(server.id, "ERROR"))["fault"]["message"]
    mended = await cloud.admin.do("POST", "os-drift/action", {"mend": {}}, 200)
    assert [(one["kind"], one["host"]) for one in mended["drift"]] == [("count", "b")]
    monkeypatch.setattr(evacuate_saga, "RETRY_MS", -2000)
    await duties.watch(cloud.compute)
    await cloud.alice.becomes(server.id, "ACTIVE")
    await cloud.join("a", cloud.hosts["a"], no_tap)
    await server.is_only_on("b")


@pytest.mark.long
async def test_a_rescued_server_leaves_a_dead_host_too(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud = server.cloud
    await server.do("rescue", {}, "RESCUE")
    await cloud.compute.write(SYSTEM, hosts.change, "b", vcpus_used=32)
    await server.silence("a")
    monkeypatch.setattr(cloud.compute.contact, "is_steady", lambda _now_ms: True)
    await duties.watch(cloud.compute)
    assert "1 lacks 1 vCPU" in (await cloud.alice.becomes(server.id, "RESCUE"))["fault"]["message"]
    await cloud.compute.write(SYSTEM, hosts.change, "b", vcpus_used=0)
    monkeypatch.setattr(evacuate_saga, "RETRY_MS", -2000)
    await duties.watch(cloud.compute)
    await cloud.alice.becomes(server.id, "RESCUE")
    await server.do("unrescue")
    await cloud.join("a", cloud.hosts["a"], no_tap)
    assert len((await server.is_only_on("b")).devices) == 2


async def test_a_host_that_shuts_down_keeps_its_servers_and_gets_no_more(tmp_path: Path) -> None:
    async def is_known() -> bool:
        return (await cloud.compute.read(SYSTEM, hosts.get, "a"))["facts"]["is_stopping"]

    async with nova(tmp_path) as cloud:
        driver, image_id = SimulatedDriver(boot_s=0, answer_s=0.02), cloud.shelf.new_image().id
        agent = await cloud.join("a", driver, no_tap)
        first = await cloud.alice.create(imageRef=image_id)
        await cloud.alice.becomes(first, "ACTIVE")
        async with agent.paused():
            await shut_down(driver, 30)
            await eventually(is_known)
            second = await cloud.alice.becomes(await cloud.alice.create(imageRef=image_id), "ERROR")
            assert "1 is shutting down" in second["fault"]["message"]
            assert (await cloud.alice.get(f"servers/{first}"))["status"] == "ACTIVE"


def test_control_that_heard_nobody_for_a_while_blames_no_host() -> None:
    contact, steady = hosts.ReportMonitor(0), []
    for now_s in (*range(0, 60, 10), *range(100, 170, 10)):
        contact.record(now_s * 1000)
        steady += [now_s] * contact.is_steady(now_s * 1000)
    assert steady == [40, 50, 140, 150, 160]
    assert not contact.is_steady(200_000)


def test_an_outage_is_noticed_after_the_clock_was_set_back() -> None:
    contact = hosts.ReportMonitor(0)
    for now_s in (*range(0, 1000, 10), 500, 510, 600):
        contact.record(now_s * 1000)
    assert not contact.is_steady(600_000)


@pytest.mark.long
async def test_suspend_shelve_rescue_and_rebuild(server: Server) -> None:
    shelf = server.cloud.shelf
    (root,) = shelf.volumes
    await server.do("suspend", None, "SUSPENDED")
    await server.do("resume")
    assert (await server.is_only_on("a")).starts == 1
    await server.do("shelve", None, "SHELVED_OFFLOADED")
    assert (await server.guests(), await server.used(), len(shelf.images)) == ({}, {}, 2)
    await server.cloud.admin.at("2.91").act(server.id, "unshelve", {"host": "b"})
    await server.cloud.admin.becomes(server.id, "ACTIVE")
    await server.do("rescue", {}, "RESCUE")
    assert len((await server.is_only_on("b")).devices) == 3
    await server.do("unrescue")
    assert (list(shelf.volumes), len(shelf.images)) == ([root], 1)
    other, shelf.broken = shelf.new_image().id, "The store is full."
    assert (await server.do("rebuild", {"imageRef": other}, "ERROR"))["fault"][
        "message"
    ] == shelf.broken
    shelf.broken = ""
    assert "fault" not in await server.do("rebuild", {"imageRef": other})
    assert shelf.volumes[root].volume.image_metadata == {"image_id": other}
    await server.is_only_on("b")


def twice(step: Step, *, fails: bool = False) -> Step:
    """Return a step as crashes make it."""

    async def do(job: base.Job, facts: Any) -> Any:
        await step.do(job, facts)
        added = await step.do(await job.write(lambda *_: None), facts)
        if fails:
            raise ConflictError(f"{step.name} broke.")
        return added

    return Step(step.name, do, step.undo and twice(Step("", step.undo)).do)


@pytest.mark.parametrize(
    ("saga", "action", "count"),
    [
        (resize.RESIZE, "migrate", 4),
        (live_migration.MIGRATE, "os-migrateLive", 1),
        (rescue.RESCUE, "rescue", 3),
        (shelve.SHELVE, "shelve", 3),
    ],
)
@pytest.mark.sample(action=["migrate", "os-migrateLive"])
async def test_a_saga_that_fails_at_any_step_leaves_all_as_it_was(
    server: Server, monkeypatch: pytest.MonkeyPatch, saga: Any, action: str, count: int
) -> None:
    for broken in saga.steps[:count]:
        change_steps(
            monkeypatch, server.cloud, saga, (twice(one, fails=one is broken) for one in saga.steps)
        )
        assert (await server.do(action, {}))["fault"]["message"] == f"{broken.name} broke."
        await server.is_only_on("a")
        assert len(server.cloud.shelf.volumes) == len(server.cloud.shelf.images) == 1


@pytest.mark.long
async def test_a_move_outlives_control_on_every_database(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, database_url: str
) -> None:
    settings, half_way = {"database.url": database_url}, trio.Event()
    async with nova(tmp_path, settings) as first:
        server = await new_server(first)

        async def hang(attachment: Any) -> None:
            monkeypatch.undo()
            await first.shelf.take_over(attachment)
            half_way.set()
            await trio.sleep_forever()

        monkeypatch.setattr(first.shelf, "take_over", hang)
        await first.admin.act(server.id, "migrate")
        with trio.fail_after(PATIENCE_S):
            await half_way.wait()
    async with nova(tmp_path, settings, after=first) as server.cloud:
        cloud = server.cloud
        for name, cloud.hosts[name] in first.hosts.items():
            await cloud.join(name, cloud.hosts[name], no_tap)
        await cloud.admin.becomes(server.id, "VERIFY_RESIZE")
        await server.do("confirmResize")
        await server.is_only_on("b")
        query = "status=active&name=^w&flavor=1&power_state=1&not-tags=x&locked=no&progress=100"
        assert len(await cloud.alice.get(f"servers/detail?{query}")) == 1
        assert (await cloud.admin.get("os-availability-zone/detail"))[0]["hosts"]["a"][
            "nova-compute"
        ]["available"] is True
        for duty in (duties.watch, duties.reclaim, duties.check_ports, duties.reopen_disks):
            assert not any((await duty(cloud.compute)).values())
        await server.do("forceDelete", None, "DELETED")


async def test_a_guest_that_cannot_run_says_why_until_it_can(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(*_arguments: object) -> None:
        raise DriverError(server.id, "Cannot allocate memory")

    monkeypatch.setattr(reports, "TROUBLE_MS_MAX", 0)
    monkeypatch.setattr(server.cloud.hosts["a"], "start", refuse)
    shown = await server.do("reboot", {"type": "HARD"}, "ERROR")
    message = f"The host cannot run server {shown['id']}: Cannot allocate memory."
    assert shown["fault"]["message"] == message
    monkeypatch.undo()
    assert "fault" not in await server.cloud.alice.becomes(server.id, "ACTIVE")


@pytest.mark.long
async def test_a_guest_whose_export_has_ended_gets_a_new_one(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    driver, new = server.cloud.hosts["a"], "nbd+unix:///new?socket=/served/new"

    async def start(cloud: str, guest: Any, *more: Any) -> None:
        if guest.disks[0].uri != new:
            raise DriverError(server.id, "Requested export not available")
        await type(driver).start(driver, cloud, guest, *more)

    monkeypatch.setattr(driver, "start", start)
    monkeypatch.setattr(server.cloud.shelf, "reopen", AsyncMock(return_value=new))
    driver.crash(server.id)
    await server.is_only_on("a")


@pytest.mark.long
async def test_an_evacuation_that_gave_up_is_tried_again(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(_attachment: object) -> None:
        raise ConflictError("The store has no majority.")

    cloud = server.cloud
    await server.silence("a")
    monkeypatch.setattr(base, "TRIES_MAX", 1)
    monkeypatch.setattr(cloud.shelf, "take_over", refuse)
    assert "no majority" in (await server.do("evacuate", {}, "ERROR"))["fault"]["message"]
    assert "b" not in await server.guests(), "nothing starts before the fence stands"
    monkeypatch.undo()
    monkeypatch.setattr(evacuate_saga, "RETRY_MS", -2000)
    await duties.watch(cloud.compute)
    await cloud.alice.becomes(server.id, "ACTIVE")
    await cloud.join("a", cloud.hosts["a"], no_tap)
    await server.is_only_on("b")


async def test_a_deleted_server_can_be_restored_for_a_time(tmp_path: Path, monkeypatch) -> None:
    async with nova(tmp_path, {"compute.reclaim_after_s": 3600}) as cloud:
        server = await new_server(cloud)
        await cloud.alice.do("DELETE", f"servers/{server.id}", status=204)
        assert await cloud.alice.get("servers") == []
        assert (await duties.reclaim(cloud.compute))["reclaimed"] == 0
        context = cloud.compute._context
        with monkeypatch.context() as patch:  # one of two clocks is fast
            add_peer_to_cloud(context.store, context.world.clock, patch)
            later_ns = context.world.clock.wall_ns() + 7200 * 10**9
            patch.setattr(cloud.compute, "now_ms", lambda: later_ns // 10**6)
            assert (await duties.reclaim(cloud.compute))["reclaimed"] == 0
        await server.do("restore")
        await server.is_only_on("a")
        await cloud.alice.do("DELETE", f"servers/{server.id}", status=204)
        cloud.compute.settings = replace(cloud.compute.settings, reclaim_after_s=0)
        await duties.reclaim(cloud.compute)
        await cloud.alice.becomes(server.id, "DELETED")
        assert cloud.shelf.volumes == {}


async def test_reports_to_other_control_processes_count_as_contact(server: Server) -> None:
    compute = server.cloud.compute
    compute.database.is_shared = True
    await server.silence("a")
    compute.contact = hosts.ReportMonitor(compute.now_ms() - 40_000)
    for age_ms in (30_000, 21_000):  # then the broker delivered all reports to another process
        compute.contact.record(compute.now_ms() - age_ms)
    for agent in server.cloud.running.values():
        agent.cancel()
    await compute.write(SYSTEM, hosts.change, "b", heard_ms=compute.now_ms() - 5000)
    assert (await duties.watch(compute))["stranded"] == 1


async def test_a_recovery_evacuates_a_majority_of_the_hosts(server: Server) -> None:
    compute = server.cloud.compute
    for name in server.cloud.hosts:
        await server.silence(name)
    assert await compute.read(SYSTEM, evacuate_saga.stranded) == []
    await compute.database.write(hosts.presume_lost)
    compute.contact = hosts.ReportMonitor(compute.now_ms())
    assert (await duties.watch(compute))["stranded"] == 0  # survivors get time to report
    lost = await compute.read(SYSTEM, hosts.get, "a")
    assert hypervisors._uptime(lost | {"facts": {"booted_s": 1}}) == "up 0:00:00"
    assert await compute.read(SYSTEM, evacuate_saga.stranded) == [server.id]
    await compute.write(SYSTEM, hosts.change, "a", heard_ms=compute.now_ms())
    assert await compute.read(SYSTEM, evacuate_saga.stranded) == []
