"""Servers in a cloud of real processes, by OpenStack's own command line."""

import os
import re
import signal
import socket
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from wsproto import ConnectionType, WSConnection
from wsproto.events import Message, Request

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.compute.real_cloud import FLAGS, PATIENCE_S, Client, end, is_over, process_of

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS)
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


def first_words(url: str) -> bytes:
    """Return the first message of a WebSocket."""
    parts, protocol = urlsplit(url), WSConnection(ConnectionType.CLIENT)
    with socket.create_connection((parts.hostname, parts.port), PATIENCE_S) as connection:
        connection.sendall(protocol.send(Request(parts.netloc, f"{parts.path}?{parts.query}")))
        while data := connection.recv(4096):
            protocol.receive_data(data)
            for event in protocol.events():
                if isinstance(event, Message):
                    return event.data
    return b""


@pytest.mark.long
def test_servers_by_the_command_line(cloud: RunningCloud) -> None:
    client = Client(cloud)
    assert client.run("flavor", "show", "m1.nano", "-f", "json")["ram"] == 128
    assert "PRIVATE KEY" in client.run("keypair", "create", "mine")
    server_id = client.create()
    client.becomes("web", "ACTIVE")
    (listed,) = client.run("server", "list", "-f", "json")
    assert (listed["Name"], list(listed["Networks"])) == ("web", ["private"])

    process = process_of(cloud, server_id)
    client.run("server", "stop", "web")
    os.kill(process, signal.SIGKILL)  # it boots, and would take its time
    client.becomes("web", "SHUTOFF")
    client.run("server", "start", "web")
    client.becomes("web", "ACTIVE")
    assert process_of(cloud, server_id) != process
    client.run("console", "log", "show", "web")
    screen = client.run("console", "url", "show", "web", "-f", "json")["url"]
    assert first_words(screen) == b"RFB 003.008\n"
    assert first_words(screen.replace("token=", "token=x")) == b""
    client.run("server", "delete", "--wait", "web")
    assert client.run("server", "list", "-f", "json") == []
    used = wait_for(lambda: re.findall(r"vcpus +(\S+) vcpu\*h", cloud.atoll("meter").stdout))
    assert float(used[0]) > 0, "its hours are counted"
    assert not (cloud.folder.root / "compute" / "guests" / server_id).exists()


@pytest.mark.long
def test_guests_stop_with_their_cloud_and_start_with_it(cloud: RunningCloud) -> None:
    client = Client(cloud)
    server_id = client.create()
    client.becomes("web", "ACTIVE")
    process = process_of(cloud, server_id)
    assert cloud.stop() == 0
    os.kill(process, 0)
    cloud.atoll("down", "--keep-guests")
    os.kill(process, 0)
    cloud.atoll("down")
    assert is_over(process)
    cloud.start(*FLAGS)
    wait_for(lambda: not is_over(process_of(cloud, server_id)), PATIENCE_S)
    client.becomes("web", "ACTIVE")


@pytest.mark.long
def test_a_running_server_becomes_an_image_that_boots(cloud: RunningCloud) -> None:
    client = Client(cloud)
    client.create()
    client.becomes("web", "ACTIVE")
    client.inside("echo kept > /root/note; sync")
    client.run("server", "image", "create", "--wait", "--name", "copy", "web")
    (shown,) = client.run("image", "list", "--name", "copy", "-f", "json")
    assert shown["Status"] == "active"
    client.run("server", "delete", "--wait", "web")
    made_of = ("--image", "copy", "--flavor", "m1.nano", "--key-name", "atoll", "--port", "web")
    client.run("server", "create", *made_of, "web")
    assert client.inside("cat /root/note") == "kept\n"
