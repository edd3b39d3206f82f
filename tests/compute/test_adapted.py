"""Xen and vSphere, beyond what test_guest_driver.py asks of every driver."""

import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from lxml import etree

from atoll.errors import OperatorError
from atoll.world import real_world
from compute.driver.adapted.adapters import Adapters, link_of
from compute.driver.adapted.hypervisor import Bridged
from compute.driver.interface import DriverError, Phase
from compute.driver.qemu.folder import GuestFolder
from tests.compute.adapted_rigs import VsphereRig
from tests.compute.rigs import CLOUD, PATIENCE_S, SimulatedRig, guest, new_id

pytestmark = [pytest.mark.long, pytest.mark.sandbox]
EXPERIMENTAL = 0x88B5  # a type of frames that nobody else sends


@pytest.fixture
def rig(tmp_path: Path, tiny_image: Path) -> Iterator[VsphereRig]:
    rig = VsphereRig(tmp_path, tiny_image)
    yield rig
    rig.close()


def wire(name: str) -> socket.socket:
    subprocess.run(["ip", "link", "set", name, "up"], check=True)
    end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    end.bind((name, EXPERIMENTAL))
    end.settimeout(PATIENCE_S)
    return end


async def test_bytes_and_frames_pass_the_adapters(rig: VsphereRig, tmp_path: Path) -> None:
    disk, port_id, tap = rig.new_disk(), new_id(), rig.new_tap("port")
    one = guest(disk, ports=(port_id,))
    folder, frame = tmp_path / "guests" / one.id, b"\xff" * 6 + b"\2" * 6 + b"\x88\xb5" + bytes(99)
    async with rig.open() as driver:
        await driver.start(CLOUD, one, {port_id: tap}, bytes(4096))
        await driver.resume(one.id)
        write = ("qemu-io", "-f", "vmdk", "-c", "write -P 120 0 512", folder / f"{disk.id}.vmdk")
        subprocess.run(write, check=True)
        with (tmp_path / "served" / f"{disk.id[:8]}.raw").open("rb") as served:
            assert served.read(513) == b"x" * 512 + b"\0"

        with wire("port") as port, wire("veth0") as esxi, wire(f"{link_of(port_id)}-br") as host:
            for sender, receiver in ((port, esxi), (esxi, port)):
                sender.send(frame)
                assert receiver.recv(2000) == frame
            host.setblocking(False)
            with pytest.raises(BlockingIOError):
                host.recv(2000)

        assert len(GuestFolder(real_world().disk, folder).processes()) == 3, "for the watchdog"
        await driver.plug_port(one.id, new_id(), rig.new_tap())
        with pytest.raises(DriverError, match="no VLAN from 7 to 8 is free"):
            await driver.plug_port(one.id, new_id(), rig.new_tap())
        with rig.session() as content:
            manager = content.sessionManager
            own = manager.currentSession.key
            manager.TerminateSession([each.key for each in manager.sessionList if each.key != own])
        assert (await driver.find())[one.id].phase is Phase.RUNNING
        os.kill(Adapters(real_world().disk, folder).process(disk.id), signal.SIGKILL)
        await driver.changed()
        assert (await driver.find())[one.id].phase is Phase.BROKEN
        await driver.forget(one.id)
    assert not [name for _, name in socket.if_nameindex() if link_of(port_id) in name]
    with rig.host() as host:
        groups = host.configManager.networkSystem.networkInfo.portgroup
        assert (list(host.vm), [each for each in groups if each.spec.vlanId]) == ([], [])


async def test_a_wrong_site_is_refused_in_one_line(rig: VsphereRig) -> None:
    for changes, reason in (
        ({"vlans": [7, 5000]}, "vlans: Input should be less than or equal to 4094"),
        ({"password": "wrong"}, "[Ll]ogin"),
        ({"trust": ""}, "certificate verify failed"),
        ({"host": "other"}, "host must be one of DC0_H0"),
        ({"datastore": "other"}, "has no datastore other"),
    ):
        rig.configure(**changes)
        with pytest.raises(OperatorError, match=rf"\A.*{reason}.*\Z"):
            async with rig.open():
                pass


def test_xens_own_words_fit_libvirts_schema(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from compute.driver.adapted.xen import Xen

    connection, xen, one = Mock(), Xen(tmp_path, real_world()), guest()
    monkeypatch.setattr("libvirt.open", lambda _uri: connection)
    xen.define(one, tmp_path / "<log>", tmp_path / "drive")
    domain = connection.lookupByUUIDString()
    (domain.XMLDesc.return_value,) = connection.defineXML.call_args.args
    xen.plug_disk(one.id, SimulatedRig().new_disk(), tmp_path / "disk")
    xen.plug_port(one.id, Bridged(id=new_id(), mac="02:00:00:00:00:01", bridge="a-br", link="a"))
    whole = etree.fromstring(domain.XMLDesc())
    for call in domain.attachDeviceFlags.call_args_list:
        whole.find("devices").append(etree.fromstring(call.args[0]))
    etree.RelaxNG(file="/usr/share/libvirt/schemas/domain.rng").assertValid(whole)
