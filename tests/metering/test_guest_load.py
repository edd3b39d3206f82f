"""Guests' load gets from the compute agent into Gnocchi's metrics, under Ceilometer's names."""

from dataclasses import replace

import pytest
import trio

from atoll.failures import InvalidError, UnavailableError
from atoll.sql.transaction import SYSTEM
from atoll.usage import DeviceLoad, Load
from compute.agent import polling
from compute.driver.interface import Diagnostics, DiskCounters, Found, Phase
from compute.protocol.samples import HostSample
from compute.service import samples as server_samples
from metering.declaration import SERVICE
from metering.service import samples
from net.protocol.taps import Traffic
from tests.metering.test_whole_cloud_usage import boot, hosts_are_there
from tests.orchestration.heat_cloud import HOST, heat_cloud

A, B, PORT = (f"00000000-0000-4000-8000-00000000000{digit}" for digit in "123")
IDLE = Diagnostics(
    uptime_s=1, cpu_times_ns=(1, 2), memory_mib=64, memory_used_mib=9, disks={}, macs=()
)


@pytest.mark.slow
async def test_load_becomes_measures_that_never_decrease(tmp_path, monkeypatch):
    async with heat_cloud(tmp_path, metering=SERVICE) as heat:
        await hosts_are_there(heat)
        server_id = await boot(heat, heat.tenant)
        gnocchi, nova = heat.tenant.at("metering"), heat.tenant.at("compute")
        metering, compute = (heat.cloud.apps[name].state for name in ("metering", "compute"))
        group = {"metadata": {"metering.server_group": "web"}}
        await nova.do("POST", f"/v2.1/servers/{server_id}/metadata", group, 200)
        with trio.fail_after(10):
            search = "POST", "/v1/search/resource/instance", {"=": {"server_group": "web"}}
            while not (members := (await gnocchi.ask(*search)).json):
                await trio.sleep(0.02)
        assert {"cpu", "memory.usage"} <= members[0]["metrics"].keys()

        idle = await heat.guests.diagnose(server_id)
        for counter in (100, 300, 50):  # the guest restarts before the last sample

            async def diagnose(_guest_id, counter=counter):
                disks = dict.fromkeys(idle.disks, DiskCounters(write_bytes=counter))
                return replace(idle, cpu_times_ns=(counter, counter), disks=disks)

            monkeypatch.setattr(heat.guests, "diagnose", diagnose)
            heat.cloud.clock.ahead_s += 60
            await compute.write(
                SYSTEM, lambda tx: tx.update(server_samples.HOSTS, heard_ms=tx.now_ms)
            )
            assert await metering.sample_guests() == {"guests": 1}

        async def values(metric_id):
            points = await gnocchi.get(f"/v1/metric/{metric_id}/measures?granularity=60")
            return [value for _, _, value in points if value]

        assert await values(members[0]["metrics"]["cpu"]) == [200, 600, 700]
        (disk,) = await gnocchi.get("/v1/resource/instance_disk")
        assert (disk["instance_id"], disk["name"]) == (server_id, "vda")
        assert await values(disk["metrics"]["disk.device.write.bytes"]) == [100, 300, 350]

        own = await server_samples.poll(compute.call_host, [HOST])
        assert await compute.read(SYSTEM, server_samples.attribute, {"other": own[HOST]}) == []

        await nova.do("DELETE", f"/v2.1/servers/{server_id}")
        with trio.fail_after(10):
            while not (await gnocchi.get("/v1/resource/instance_disk"))[0]["ended_at"]:
                await trio.sleep(0.02)


@pytest.mark.long
async def test_a_rescue_disk_is_measured_apart_from_the_root_disk(tmp_path):
    async with heat_cloud(tmp_path, metering=SERVICE) as heat:
        await hosts_are_there(heat)
        server_id = await boot(heat, heat.tenant)
        gnocchi, nova = heat.tenant.at("metering"), heat.tenant.at("compute")
        path = f"/v2.1/servers/{server_id}"
        await nova.do("POST", f"{path}/action", {"rescue": {}}, 200)
        with trio.fail_after(10):
            while (await nova.get(path))["server"]["status"] != "RESCUE":
                await trio.sleep(0.02)
            while not await gnocchi.get("/v1/resource/instance"):
                await trio.sleep(0.02)
        metering = heat.cloud.apps["metering"].state
        assert await metering.sample_guests() == {"guests": 1}
        disks = await gnocchi.get("/v1/resource/instance_disk")
        assert sorted(disk["name"] for disk in disks) == ["rescue", "vda"]
        diagnostics = await heat.cloud.admin_of("compute").get(f"{path}/diagnostics")
        assert {"rescue_read", "vda_read"} <= diagnostics.keys()

        twins = [DeviceLoad("instance_disk", "twin", {})] * 2
        await metering.write(SYSTEM, samples.record, [Load(server_id, {}, twins)], 1)
        assert len(await gnocchi.get("/v1/resource/instance_disk")) == 3


async def test_old_and_failing_agents_do_not_affect_other_hosts():
    async def call_host(host, _request, _deadline_s):
        if error := {"old": InvalidError, "down": UnavailableError}.get(host):
            raise error("no")
        return {"guests": {}, "later": 1} if host == "new" else {"guests": {A: {"values": -1}}}

    hosts = ["old", "down", "broken", "new"]
    assert await server_samples.poll(call_host, hosts) == {"new": HostSample({})}


async def test_a_hung_guest_is_left_out(autojump_clock):
    class Driver:
        async def diagnose(self, guest_id):
            return IDLE if guest_id == A else await trio.sleep_forever()

    async def traffic():
        return {PORT: Traffic(1, 2, 3, 4)}

    running = Found(phase=Phase.RUNNING, devices=frozenset([PORT]))
    sample = await polling.sample_guests(Driver(), {A: running, B: running}, traffic)
    assert list(sample.guests) == [A]
    assert sample.guests[A].values == {"cpu": 3, "memory.resident": 9}
    assert sample.guests[A].ports[PORT]["network.outgoing.bytes"] == 3
