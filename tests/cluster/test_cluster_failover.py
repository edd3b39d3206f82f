"""The services of a real cluster move to another node, on request and after failures."""

import os
import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cluster.machines import CLIENT, active_of, three_machines
from tests.cluster.recording_client import RecordingClient, log_in, request
from tests.compute.real_user import NOVA, User
from tests.distinct import distinct_bytes

pytestmark = [pytest.mark.sandbox, pytest.mark.long]

KINDS = {"group": ("/v3/groups", {}, 5), "user": ("/v3/users", {}, 5)}
PAUSES_S = {"group": 0.05, "user": 0.05}
TAKEOVER_S_MAX = 30


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    with three_machines(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


def standby_of(machines):
    active = active_of(machines)
    return active, next(machine for machine in machines if machine is not active)


def test_a_standby_forwards_with_the_clients_address_and_its_own_catalogue(machines):
    active, standby = standby_of(machines)
    assert f"active on {active.name}; standby: " in standby.atoll("status", check=False)
    catalogue = log_in(standby).body["token"]["catalog"]
    hosts = {one["url"].split("/")[2] for entry in catalogue for one in entry["endpoints"]}
    assert hosts == {f"{standby.address}:5000", f"{standby.address}:8080"}

    connection = HTTPConnection(standby.address, 5000, timeout=30)
    connection.request("GET", "/identity/v3?marked", headers={"x-forwarded-host": "example.org"})
    assert b"example.org" not in connection.getresponse().read()
    connection.close()
    lines = wait_for(lambda: active.folder.access_log.read_text().count(CLIENT))
    assert lines


def test_a_large_image_passes_through_a_standby(machines):
    _, standby = standby_of(machines)
    token, data = log_in(standby).token, distinct_bytes(64 * 2**20)
    image = {"name": "large", "disk_format": "raw", "container_format": "bare"}
    path = request(standby.address, "POST", "/image/v2/images", image, token).body["file"]
    connection = HTTPConnection(standby.address, 5000, timeout=120)
    headers = {"x-auth-token": token, "content-type": "application/octet-stream"}
    connection.request("PUT", f"/image{path}", data, headers)
    assert connection.getresponse().status == 204
    connection.close()
    connection.request("GET", f"/image{path}", headers=headers)
    assert connection.getresponse().read() == data
    connection.close()


def test_a_standbys_link_signs_in_once(machines):
    _, standby = standby_of(machines)
    code = standby.atoll("dashboard").strip().rpartition("#")[2]
    body = {"auth": {"identity": {"methods": ["sign_in_code"], "sign_in_code": {"code": code}}}}
    statuses = [request(one.address, "POST", "/v3/auth/tokens", body).status for one in machines]
    assert statuses == [201, 401, 401]


def test_no_request_fails_while_the_services_move(machines):
    client, pids = RecordingClient(machines, KINDS), _pids(machines)
    with client.running(PAUSES_S):
        for _ in machines:
            active = active_of(machines)
            target = machines[(machines.index(active) + 1) % len(machines)]
            assert f"run on {target.name}" in machines[0].atoll("control", "move", target.name)
            assert active_of(machines) is target
    assert {status for _, status in client.statuses} == {201, 204}
    assert client.differences(machines[0]) == client.contradictions == []
    assert _pids(machines) == pids
    assert "is not a standby" in machines[0].atoll("control", "move", "nobody", check=False)


def test_a_frozen_control_process_serves_nothing_stale_when_it_wakes(machines):
    active, standby = standby_of(machines)
    token, pid = log_in(active).token, _pids([active])[active.name, "control"]
    body = {"user": {"name": "doomed", "password": "a long password"}}
    user_id = request(active.address, "POST", "/v3/users", body, token).body["user"]["id"]
    doomed = log_in(active, "doomed", "a long password").token
    kept_alive = HTTPConnection(active.address, 5000, timeout=60)
    kept_alive.request("GET", f"/v3/users/{user_id}", headers={"x-auth-token": doomed})
    assert b"doomed" in kept_alive.getresponse().read()

    os.kill(pid, signal.SIGSTOP)
    frozen_s = time.monotonic()
    wait_for(lambda: standby.view()["active"] not in ("", active.name), TAKEOVER_S_MAX)
    assert request(standby.address, "DELETE", f"/v3/users/{user_id}", None, token).status == 204
    assert time.monotonic() - frozen_s <= TAKEOVER_S_MAX
    kept_alive.request("GET", f"/v3/users/{user_id}", headers={"x-auth-token": doomed})
    with ThreadPoolExecutor() as threads:
        path = f"/v3/users/{user_id}"
        queued = threads.submit(request, active.address, "GET", path, None, doomed, 60)
        time.sleep(0.5)
        os.kill(pid, signal.SIGCONT)
        with pytest.raises(ConnectionError):
            kept_alive.getresponse()
        assert queued.result().status == 401
    kept_alive.close()
    assert active_of(machines) is not active


def test_the_services_stay_where_they_are_while_the_store_has_no_quorum(machines):
    active = active_of(machines)
    others = [machine for machine in machines if machine is not active]
    for machine in others:
        machine.cut_off()
    wait_for(lambda: not active.view()["active"])
    assert "no node runs the services" in active.atoll("status", check=False)
    for machine in others:
        machine.reconnect()
    assert active_of(machines) is active


def test_down_and_standby_off_hand_over(machines):
    active, standby = standby_of(machines)
    client = RecordingClient([one for one in machines if one is not active], KINDS)
    with client.running(PAUSES_S):
        active.atoll("down")
        before = client.statuses["DELETE group", 204]
        wait_for(lambda: client.statuses["DELETE group", 204] > before)
    assert {status for _, status in client.statuses} == {201, 204}
    active.start()

    active = active_of(machines)
    active.atoll("control", "standby", "off")
    wait_for(lambda: log_in(active).status == 201)
    assert "control" not in {role["role"] for role in active.roles()}
    socket.create_connection((active.address, 6202)).close()
    active.atoll("control", "standby", "on")
    assert active_of(machines) is not active
    assert client.differences(standby) == []


@pytest.mark.guest
def test_consoles_and_metadata_follow_the_services(machines):
    user = User(machines[0].folder.root)
    server_id = user.create()
    user.becomes(server_id)
    user.first_boot(server_id)
    machines[0].atoll("control", "move")
    _, standby = standby_of(machines)
    assert server_id in user.inside("wget -qO- 169.254.169.254/openstack/latest/meta_data.json")
    assert '"version"' in user.inside("wget -qO- 169.254.169.254:5000/identity/v3")

    body = {"remote_console": {"protocol": "serial", "type": "serial"}}
    path = f"{NOVA}/servers/{server_id}/remote-consoles"
    url = urlsplit(user.ask("POST", path, body, "2.8")["remote_console"]["url"])
    with socket.create_connection((standby.address, 5000), timeout=60) as sock:
        sock.sendall(
            f"GET {url.path}?{url.query} HTTP/1.1\r\nhost: {standby.address}:5000\r\n"
            "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n"
            f"sec-websocket-key: {'A' * 22}==\r\n\r\n".encode()
        )
        assert sock.recv(4096).startswith(b"HTTP/1.1 101")
        keys, screen = b"echo $((111 * 7))\n", b""
        sock.sendall(bytes((0x82, 0x80 | len(keys), 0, 0, 0, 0)) + keys)  # masked with zeros
        while b"777" not in re.sub(rb"\x82.", b"", screen, flags=re.DOTALL):
            data = sock.recv(4096)
            assert data, screen
            screen += data


def _pids(machines):
    return {(one.name, role["name"]): role["pid"] for one in machines for role in one.roles()}
