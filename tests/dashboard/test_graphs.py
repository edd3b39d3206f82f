"""A server's graphs come from its meters, and go back a year."""

import pytest
import trio

from atoll.sql.transaction import SYSTEM
from atoll.usage import DeviceLoad, Load
from dashboard.pages.servers.graphs import rates
from metering.service import samples

DAY_S = 86_400


def test_rates_allow_for_a_new_server_and_the_current_period():
    counter = {0: 600.0, 3600: 4200.0, 7200: 5400.0}
    assert rates([counter, counter], 3600, 3000, 8400) == {0: 2, 3600: 2, 7200: 2}


@pytest.mark.slow
@pytest.mark.process  # qemu-img
async def test_graphs_show_stored_load(cloud):
    server_id = await cloud.new_server("web")
    get, metering = (await cloud.signed_in()).get, cloud.identity.apps["metering"].state
    with trio.fail_after(10):
        while not await cloud.api("metering").get("/v1/resource/instance"):
            await trio.sleep(0.02)
    for day in (0, 1):
        traffic = {"network.incoming.bytes": day * DAY_S * 10**6, "network.outgoing.bytes": 0}
        values = {"cpu": day * DAY_S * 10**9 // 2, "memory.resident": 100}
        load = Load(server_id, values, [DeviceLoad("instance_network_interface", "tap0", traffic)])
        at_ms = cloud.identity.clock.wall_ns() // 10**6 - (300 - day) * DAY_S * 1000
        await metering.write(SYSTEM, samples.record, [load], at_ms)
    page = await get(f"servers/{server_id}?range=year")
    page.says("vCPUs 0.00, peak 0.50", "peak 100 MB", "peak 1", "MB/s", "Disks No measures yet")
    page.says("Memory on the host")
    (await page.follow("Month")).says("Network No measures yet")
    assert (await get(f"servers/{server_id}?range=ever")).status == 400
