"""The whole way: from Neutron's API to packets, with the agent between the two."""

import base64
import os
import subprocess
from collections.abc import AsyncIterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import trio

from atoll.bus import Body, Message
from atoll.world import real_world
from net.agent.agent import Agent
from net.agent.host import Host
from net.agent.removal import remove_networks
from net.agent.tap_server import hand_out_taps
from net.protocol.host_names import run_folder
from net.protocol.taps import take_tap, taps_socket
from net.service.metadata import COMPUTE
from tests.net.documents import CLOUD
from tests.net.guest import Guest
from tests.net.neutron import Neutron, neutron

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

HOST = "host1"


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[Neutron]:
    """Networks with a host that has an agent."""
    world = real_world()
    run_folder(CLOUD).mkdir(parents=True, exist_ok=True)
    async with neutron(tmp_path) as opened, trio.open_nursery() as nursery:
        agent = Agent(lambda: Host(CLOUD), HOST, opened.bus, world, interval_s=5)
        await nursery.start(hand_out_taps, taps_socket(CLOUD), agent, {0}, world)
        nursery.start_soon(agent.run)
        yield opened
        nursery.cancel_scope.cancel()
    remove_networks(CLOUD)


async def switch_on(stack: ExitStack, name: str, port_id: str) -> Guest:
    """Return a guest behind a port."""
    tap = await take_tap(taps_socket(CLOUD), port_id, deadline_s=20)
    return stack.enter_context(closing(Guest(name, tap.fd, tap.mac)))


async def test_from_the_api_to_a_ping_by_floating_ip(cloud: Neutron) -> None:
    admin, alice = cloud.admin, cloud.alice
    public = await admin.make("network", **{"router:external": True})
    await admin.make("subnet", network_id=public["id"], cidr="172.30.0.0/24", enable_dhcp=False)
    network = await alice.make("network")
    subnet = await alice.make("subnet", network_id=network["id"], cidr="10.0.0.0/24")
    router = await alice.make("router", external_gateway_info={"network_id": public["id"]})
    await alice.put(f"routers/{router['id']}/add_router_interface", subnet_id=subnet["id"])
    port = await alice.make("port", network_id=network["id"])
    floating = await alice.make("floatingip", floating_network_id=public["id"], port_id=port["id"])
    ping = ["busybox", "ping", "-c1", "-W1", floating["floating_ip_address"]]
    with ExitStack() as stack:
        guest = await switch_on(stack, "g1", port["id"])
        assert "obtained" in await trio.to_thread.run_sync(guest.lease)
        assert await trio.to_thread.run_sync(guest.reaches, "172.30.0.1")
        assert subprocess.run(ping, capture_output=True).returncode, "the default group is closed"
        await alice.make(
            "security_group_rule",
            security_group_id=port["security_groups"][0],
            direction="ingress",
            protocol="icmp",
        )
        with trio.fail_after(10):
            while (await trio.run_process(ping, check=False, capture_stdout=True)).returncode:
                await trio.sleep(0.1)
        await admin.put(f"ports/{port['id']}", port={"binding:host_id": HOST})
        with trio.fail_after(10):
            while (await alice.get(f"ports/{port['id']}"))["status"] != "ACTIVE":
                await trio.sleep(0.1)
    (told,) = await admin.get("agents")
    assert (told["host"], told["alive"]) == (HOST, True)
    assert told["configurations"] == {"problems": [], "unknown": []}


async def test_guests_learn_who_they_are_and_who_others_are(cloud: Neutron, tmp_path: Path) -> None:
    """The answering process is killed in between, which guests hardly notice."""

    async def compute(message: Message) -> Body:
        told = f"{message.body['port']} {message.body['target']}".encode()
        return {"status": 200, "kind": "text/plain", "body": base64.b64encode(told).decode()}

    resolver = tmp_path / "resolv.conf"
    resolver.write_text("nameserver 127.0.0.1\n")
    subprocess.run(["mount", "--bind", resolver, "/etc/resolv.conf"], check=True)
    outside = [
        "dnsmasq",
        "-k",
        "-C",
        "/dev/null",
        "-R",
        "-a",
        "127.0.0.1",
        "-A",
        "/far.test/192.0.2.7",
    ]
    network = await cloud.alice.make("network")
    await cloud.alice.make("subnet", network_id=network["id"], cidr="10.0.0.0/24")
    plug = {"network_id": network["id"], "device_id": "server-1"}
    port = await cloud.alice.make("port", **plug)
    address = ("busybox", "wget", "-q", "-O-", "http://169.254.169.254/openstack/latest?a=b")
    async with trio.open_nursery() as nursery:
        await nursery.start(cloud.bus.serve, COMPUTE, compute)
        nursery.start_soon(trio.run_process, outside)
        with ExitStack() as stack:
            guest = await switch_on(stack, "g1", port["id"])
            await trio.to_thread.run_sync(guest.lease)
            for _ in range(2):
                told = ""
                with trio.fail_after(20):
                    while told != f"{port['id']} /openstack/latest?a=b":
                        told = await trio.to_thread.run_sync(guest.run, *address)
                (process,) = map(
                    int, subprocess.check_output(["pgrep", "-f", "net.metadata"]).split()
                )
                status = Path(f"/proc/{process}/status").read_text()
                assert "Uid:\t65534\t65534\t65534\t65534" in status
                assert "CapEff:\t0000000000000000" in status
                os.kill(process, 9)
            asked = ("busybox", "nslookup", "far.test", "10.0.0.2")
            with trio.fail_after(20):
                while "192.0.2.7" not in await trio.to_thread.run_sync(guest.run, *asked):
                    await trio.sleep(0.1)
        nursery.cancel_scope.cancel()
