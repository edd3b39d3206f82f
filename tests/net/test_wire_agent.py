"""The agent as control and the runners of guests see it, on a real kernel."""

import json
import os
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import trio
from click.testing import CliRunner

from atoll.bus import Body, Bus, BusSettings, Message, open_bus
from atoll.errors import OperatorError, RefusedError
from atoll.failures import UnavailableError
from atoll.world import real_world
from net.agent.agent import CHANGED, CONTROL, Agent
from net.agent.host import Host
from net.agent.kernel import nftables, programs, requirements, state
from net.agent.kernel.requirements import prepare_kernel
from net.agent.netns import inside
from net.agent.removal import remove_networks
from net.agent.servers.processes import server_pid
from net.agent.tap_server import hand_out_taps
from net.agent.unit import root_config
from net.cli import net_group
from net.protocol.host_names import host_table, link_local, namespace, run_folder
from net.protocol.host_names import tap as tap_name
from net.protocol.networks import Document, Segment, dump
from net.protocol.taps import take_tap, taps_socket
from net.settings import NetSettings
from tests.net.documents import CLOUD, OPEN, document, external, guest_port, id_, lan
from tests.net.guest import Guest
from tests.net.lab import ip, lab

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

HOST = "host.example"


class Control:
    """What control does for agents, from a list in memory."""

    def __init__(self, bus: Bus) -> None:
        self.documents: list[Document] = []
        self.reports: list[Body] = []
        self.watch: list[str] = []
        self.bus = bus

    async def want(self, *documents: Document) -> None:
        self.documents += documents
        await self.bus.notify(CHANGED, {"hosts": [HOST]})

    async def answer(self, message: Message) -> Body:
        assert message.body["host"] == HOST
        if told := message.body.get("report") or message.body.get("beat"):
            self.reports.append(told)
            return {}
        known = message.body["wanted"]
        since = known["revision"] if known["epoch"] == 1 else 0
        newer = [dump(one) for one in self.documents if one.revision > since]
        until = max((one.revision for one in self.documents), default=0)
        return {
            "epoch": 1,
            "revision": until,
            "documents": newer,
            "more": bool(newer),
            "watch": self.watch,
        }

    async def told(self, **wanted: Any) -> None:
        """Wait for a report in which these things are so."""
        with trio.fail_after(60):
            while not any(wanted.items() <= dict(report).items() for report in self.reports):
                await trio.sleep(0.02)


@asynccontextmanager
async def running_agent(
    users: set[int] | None = None, interval_s: float = 0.5
) -> AsyncIterator[Control]:
    """Have an agent, and control beside it."""
    world = real_world()
    run_folder(CLOUD).mkdir(parents=True, exist_ok=True)
    async with open_bus(BusSettings(), world) as bus, trio.open_nursery() as nursery:
        control = Control(bus)
        await nursery.start(bus.serve, CONTROL, control.answer)
        agent = Agent(lambda: Host(CLOUD), HOST, bus, world, interval_s)
        await nursery.start(hand_out_taps, taps_socket(CLOUD), agent, users or {0}, world)
        nursery.start_soon(agent.run)
        yield control
        nursery.cancel_scope.cancel()
    remove_networks(CLOUD)


async def test_a_tap_is_handed_out_once_its_port_is_wanted() -> None:
    async with running_agent() as control, trio.open_nursery() as nursery:
        fds: list[int] = []

        async def take() -> None:
            tap = await take_tap(taps_socket(CLOUD), id_(11), deadline_s=10)
            assert tap.mtu == 1450
            fds.append(tap.fd)

        nursery.start_soon(take)
        await trio.sleep(0.1)
        assert not fds
        await control.want(document(1, lan(guest_port(11, OPEN))))
        await control.told(done={id_(1): 1}, problems={})
    os.close(*fds)


async def test_a_tap_has_one_holder_and_no_strangers() -> None:
    async with running_agent() as control:
        await control.want(document(1, lan(guest_port(11, OPEN))))
        tap = await take_tap(taps_socket(CLOUD), id_(11), deadline_s=10)
        with pytest.raises(UnavailableError, match="Another process holds the tap"):
            await take_tap(taps_socket(CLOUD), id_(11), deadline_s=0.3)
        os.close(tap.fd)
        tap = await take_tap(taps_socket(CLOUD), id_(11), deadline_s=10, queues=8)
        assert len(tap.more_fds) == 7
        for fd in (tap.fd, *tap.more_fds):
            os.close(fd)
        with pytest.raises(UnavailableError, match="is not bound to this host"):
            await take_tap(taps_socket(CLOUD), id_(12), deadline_s=0.3)
    async with running_agent({1000}):
        with pytest.raises(UnavailableError, match="User 0 is not allowed to request taps"):
            await take_tap(taps_socket(CLOUD), id_(11), deadline_s=1)


async def test_what_comes_undone_is_made_again() -> None:
    """Somebody empties all tables, and dnsmasq dies."""
    async with running_agent() as control:
        await control.want(document(1, lan(guest_port(11, OPEN))))
        await control.told(done={id_(1): 1})
        pid = run_folder(CLOUD) / id_(1) / "pid"
        old = int(pid.read_text())
        os.kill(old, 9)
        there = namespace(CLOUD, id_(1))
        await trio.run_process(["ip", "netns", "exec", there, "nft", "flush", "ruleset"])
        command = ["ip", "netns", "exec", there, "nft", "list", "ruleset"]
        with trio.fail_after(60):
            while True:
                rules = (await trio.run_process(command, capture_stdout=True)).stdout
                if b"chain forwarding" in rules and server_pid(pid.parent) not in (None, old):
                    break
                await trio.sleep(0.05)


async def test_the_hosts_own_rules_come_back_without_waiting_for_a_check() -> None:
    async with running_agent(interval_s=3600) as control:
        await control.want(document(9, external()))
        await control.told(done={id_(9): 1})
        for harm in ("flush ruleset", f"flush chain inet {host_table(CLOUD)} to_the_host"):
            await trio.run_process(["nft", harm])
            with trio.fail_after(60):
                while "dport 4789 ip saddr" not in programs.run("nft", "list ruleset"):
                    await trio.sleep(0.05)


def test_a_check_reads_only_the_networks_that_have_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    there, spy = namespace(CLOUD, id_(1)), Mock(wraps=state.read)
    monkeypatch.setattr("net.agent.host.read", spy)

    def is_skipped() -> bool:
        spy.reset_mock()
        wire.reconcile()
        return there not in [call.args[0].namespace for call in spy.call_args_list]

    with lab() as wire:
        wire.reconcile(document(1, lan(guest_port(11, OPEN))))
        for harm in (
            partial(programs.run, "ip", "link", "set", tap_name(id_(11)), "nomaster"),
            partial(programs.run, "ip", "address", "add", "10.9.9.9/24", "dev", "lan"),
            partial(nftables.run, "flush table bridge ports"),
            partial((state.SETTINGS / "bridge/bridge-nf-call-iptables").write_text, "0"),
        ):
            assert wire.comes(is_skipped)
            inside(there, harm)
            assert wire.host.drift()
            wire.reconcile()
            assert not wire.host.drift()


async def test_what_cannot_be_is_told_and_the_rest_is_done() -> None:
    async with running_agent() as control:
        stranger = replace(document(2, lan(), revision=2), cloud="0" * 32)
        twins = lan(guest_port(11, OPEN), guest_port(11, OPEN))
        await control.want(document(1, lan()), stranger, document(3, twins, revision=3))
        await control.told(done={id_(1): 1, id_(3): 3})
        flat = lan(guest_port(12), segment=Segment(kind="flat", physical="office"))
        await control.want(document(4, flat, revision=4), document(1, None, revision=5))
        await control.told(done={id_(1): 5})
        with pytest.raises(UnavailableError, match=r"not ready on this host: .* not name office"):
            await take_tap(taps_socket(CLOUD), id_(12), deadline_s=0.3)


def test_this_machine_can_have_networks() -> None:
    prepare_kernel()
    assert not subprocess.check_output(["nft", "list", "tables"])


@pytest.mark.long
async def test_control_hears_of_leases_guests_and_dead_hosts() -> None:
    port = guest_port(11, OPEN)
    async with running_agent(interval_s=3600) as control:

        async def probe(address: object) -> tuple[bool, bool]:
            asked = {"probe": {"network": id_(1), "port": port.id, "address": str(address)}}
            told = await control.bus.call(f"net.{HOST}", asked, deadline_s=60)
            return told["is_attached"], told["answers"]

        control.watch = ["127.0.0.2", "::1", "198.51.100.9"]  # the sandbox has no route there
        await control.want(document(1, lan(port)))
        await control.told(leases={})
        assert await probe("10.0.0.11") == (False, False)
        os.kill(server_pid(run_folder(CLOUD) / id_(1)), 9)
        tap = await take_tap(taps_socket(CLOUD), port.id, deadline_s=60)
        with closing(Guest("guest", tap.fd, tap.mac)) as guest, trio.fail_after(60):
            assert await probe("10.0.0.11") == (True, False)
            while "obtained" not in await trio.to_thread.run_sync(guest.lease):
                pass
            for address in ("10.0.0.11", link_local(port.mac)):
                while await probe(address) != (True, True):
                    pass
            while not any(port.id in report.get("leases", ()) for report in control.reports):
                await trio.sleep(0.05)
        await control.told(unreachable=["198.51.100.9"])


async def test_changes_that_come_together_are_carried_out_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("net.agent.agent.GATHER_S", 1)
    async with running_agent(interval_s=3600) as control:
        await control.told(done={})
        for number in range(1, 11):
            await control.want(document(1, lan(guest_port(10 + number)), revision=number))
            await trio.sleep(0.01)
        await control.told(done={id_(1): 10})
        assert len(control.reports) <= 3


async def test_the_command_shows_a_host_and_its_drift(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("net.cli._cloud", lambda _: CLOUD)

    async def show(*words: str, exit_code: int = 0) -> str:
        done = await trio.to_thread.run_sync(partial(CliRunner().invoke, net_group, words))
        assert done.exit_code == exit_code, (done.output, done.exception)
        return done.stdout

    async with running_agent(interval_s=3600) as control:
        await control.want(document(1, lan(guest_port(11, OPEN), guest_port(12, OPEN))))
        tap = await take_tap(taps_socket(CLOUD), id_(11), deadline_s=60)
        with closing(Guest("guest", tap.fd, tap.mac)) as guest:
            guest.lease()
            ports = json.loads(await show("ports", "--json"))
        assert [one["state"] for one in ports] == ["attached", "no guest"]
        assert f"{id_(1)}  local    10.0.0.0/24  1450  2" in await show("networks")
        assert "10.0.0.11" in await show("leases", id_(11)[:8])
        assert await show("leases", id_(12)) == "no leases\n"
        assert "chain forwarding" in await show("rules")
        assert await show("drift") == "no drift\n"
        there = namespace(CLOUD, id_(1))
        ip(there, f"link set {tap_name(id_(11))} address {ports[1]['mac']}")
        await trio.run_process(["ip", "netns", "exec", there, "nft", "delete table bridge ports"])
        assert [
            one["difference"] for one in json.loads(await show("drift", "--json", exit_code=1))
        ] == [
            "the nftables rules differ from the desired ones",
            f"{tap_name(id_(11))} is down, or has another bridge, MAC or MTU",
        ]


def test_the_ground_is_prepared_or_what_lacks_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The kernel's settings are files of the test's here, as they would be the whole machine's."""
    calls, threshold = tmp_path / "bridge/bridge-nf-call-iptables", tmp_path / "gc_thresh3"
    threshold.write_text("1024")
    monkeypatch.setattr(requirements, "_BRIDGE_SETTINGS", calls.parent)
    monkeypatch.setattr(requirements, "_NEIGHBOURS", tmp_path)
    monkeypatch.setattr(requirements, "_load", lambda _: False)
    with pytest.raises(RefusedError, match="module br_netfilter"):
        prepare_kernel()
    monkeypatch.setattr(
        requirements, "_load", lambda _: calls.parent.mkdir() or calls.write_text("1")
    )
    prepare_kernel()
    assert (calls.read_text(), threshold.read_text()) == ("0", "32768")


def test_only_root_names_physical_interfaces(tmp_path: Path) -> None:
    file = tmp_path / "net.toml"
    file.touch(0o644)
    file.write_text('[net]\nphysical_networks = ["office:eth1"]\n')
    assert root_config(file)[NetSettings].physical_networks == ("office:eth1",)
    for path in (tmp_path, file):
        os.chown(path, 1000, 0)
        with pytest.raises(OperatorError, match=f"users other than root can change {path}$"):
            root_config(file)
