"""The control role in a real cloud: the library beside the store."""

import http.client
import json
import os
import signal
import socket
import ssl
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import trio
import trustme

from atoll.bus import Message
from atoll.config import load_config
from atoll.control.agents import open_agent_bus
from atoll.world import real_world
from benchmarks.load import free_port
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.tiers import needs

pytestmark = pytest.mark.slow

REGISTRY = ("--registry", "tests.atoll.control.library_registry", "--workers", "1")
MEMORY_MIB_MAX = 160
TOKEN = json.dumps({"user_id": "u", "project_id": "p", "roles": ["reader", "member"]})


@pytest.fixture
@needs("process")
def cloud(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RunningCloud]:
    """A cloud that has not been started; its processes find the library."""
    cloud = RunningCloud(tmp_path / "data")
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


def port(cloud: RunningCloud) -> int:
    """Return the port of all services."""
    return int(wait_for(lambda: cloud.role("control")["status"].get("port")))


def test_services_run_beside_the_store_and_stop_gracefully(cloud: RunningCloud) -> None:
    cloud.start(*REGISTRY)
    address = ("127.0.0.1", port(cloud))
    connection = http.client.HTTPConnection(*address, timeout=20)
    connection.request("GET", "/library/v1")
    assert json.loads(connection.getresponse().read())["version"] == "1.0"
    connection.close()
    memory = Path(f"/proc/{cloud.pid('control')}/status").read_text()
    resident_kib = int(memory.partition("VmRSS:")[2].split()[0])
    assert resident_kib < MEMORY_MIB_MAX * 1024

    body = b'{"shelf": {"name": "history"}}'
    head = (
        f"POST /v1/shelves HTTP/1.1\r\nhost: x\r\nx-auth-token: {TOKEN}\r\n"
        f"content-length: {len(body)}\r\nexpect: 100-continue\r\n\r\n"
    )
    with socket.create_connection(address, timeout=20) as client:
        client.sendall(head.encode())
        assert client.recv(1000).startswith(b"HTTP/1.1 100")  # it is under way
        cloud.signal(signal.SIGTERM)
        wait_for(lambda: not can_connect(address))
        client.sendall(body)
        assert client.recv(1000).startswith(b"HTTP/1.1 201")
    assert cloud.wait() == 0


@pytest.mark.long
def test_rules_change_while_it_runs(cloud: RunningCloud, tmp_path: Path) -> None:
    rules = tmp_path / "rules.toml"
    rules.write_text("")
    cloud.start(*REGISTRY, "--set", f"control.policy_file={rules}")
    connection = http.client.HTTPConnection("127.0.0.1", port(cloud), timeout=20)

    def status() -> int:
        connection.request("GET", "/v1/shelves", headers={"x-auth-token": TOKEN})
        answer = connection.getresponse()
        answer.read()
        return answer.status

    assert status() == 200
    rules.write_text('"library:list_shelves" = "admin@system"')
    assert cloud.atoll("reload").returncode == 0
    assert status() == 403
    rules.write_text('"library:burn" = "public"')
    assert "library:burn: there is no such permission" in cloud.atoll("reload").stderr
    assert status() == 403
    rules.write_text("")
    cloud.atoll("reload")
    assert status() == 200
    connection.close()


def test_an_agent_finds_the_bus_over_a_kill(cloud: RunningCloud) -> None:
    """In a process of its own, with nothing but the data folder."""
    cloud.start("--workers", "1", "--services", "identity")
    data, world = cloud.folder.root, real_world()
    config = load_config(None).replace("the test", {"bus.deadline_s": 60})

    async def ignore(_message: Message) -> None:
        """Do nothing with a message."""

    async def be_an_agent() -> None:
        async with open_agent_bus("compute", config, data, world) as bus:
            await bus.notify("compute.server.started", {})
            with pytest.raises(ExceptionGroup) as refused:
                await bus.serve("compute.elsewhere", bus.call)
            assert f"receives as compute.{os.uname().nodename}, not" in str(
                refused.value.exceptions
            )
            await world.threads.run(cloud.kill, "control")
            await bus.cast("compute", {})

    trio.run(be_an_agent)


def ask(
    address: str, method: str, path: str, body: object = None, token: str = ""
) -> tuple[int, Mapping[str, str], Any]:
    """Return status, headers and JSON of an answer."""
    connection = http.client.HTTPConnection(address, timeout=20)
    headers = {"content-type": "application/json", "x-auth-token": token}
    connection.request(method, path, json.dumps(body), headers)
    answer = connection.getresponse()
    told = answer.status, dict(answer.headers), json.loads(answer.read())
    connection.close()
    return told


@pytest.mark.long
def test_administrators_have_an_address_of_their_own(cloud: RunningCloud) -> None:
    own = f"127.0.0.1:{free_port()}"
    flags = ("--workers", "1", "--services", "identity")
    refused = cloud.atoll(
        *("up", "--listen", "127.0.0.1:0", *flags),
        *("--set", f"control.listen={own}", "--set", f"control.admin_listen={own}"),
    )
    assert f"admin_listen: {own} is also used for control.listen; " in refused.stderr
    cloud.start(*flags, "--set", f"control.admin_listen={own}")
    public, keys = f"127.0.0.1:{port(cloud)}", cloud.credentials()
    assert (keys["OS_AUTH_URL"], keys["OS_INTERFACE"]) == (f"http://{own}/identity/v3", "admin")
    user = {"name": "admin", "domain": {"id": "default"}, "password": keys["OS_PASSWORD"]}
    scope = {"project": {"name": "demo", "domain": {"id": "default"}}}
    login = {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": scope}
    status, headers, told = ask(public, "POST", "/identity/v3/auth/tokens", {"auth": login})
    assert status == 201
    places = [one["url"] for entry in told["token"]["catalog"] for one in entry["endpoints"]]
    assert f"http://{own}/identity/v3" in places
    token = headers["x-subject-token"]
    assert ask(own, "GET", "/identity/v3/users", token=token)[0] == 200
    status, _, told = ask(public, "GET", "/identity/v3/users", token=token)
    assert status == 403
    assert "an address of their own" in told["error"]["message"]
    assert ask(public, "GET", "/identity/v3/auth/projects", token=token)[0] == 200


def can_connect(address: tuple[str, int]) -> bool:
    """Return whether anybody accepts connections."""
    with socket.socket() as client:
        return client.connect_ex(address) == 0


@pytest.mark.long
def test_tls_and_the_store_alone(cloud: RunningCloud, tmp_path: Path) -> None:
    authority = trustme.CA()
    certificate = authority.issue_cert("127.0.0.1")
    pem, key = tmp_path / "server.pem", tmp_path / "key.pem"
    certificate.cert_chain_pems[0].write_to_path(str(pem))
    certificate.private_key_pem.write_to_path(str(key))
    (tmp_path / "atoll.toml").write_text(
        f'[server]\ntls_certificate = "{pem}"\ntls_key = "{key}"\n'
        '[control]\ncors_origins = ["https://dashboard"]\n'
    )
    cloud.start(*REGISTRY, "--config", str(tmp_path / "atoll.toml"))
    context = ssl.create_default_context()
    authority.configure_trust(context)
    connection = http.client.HTTPSConnection("127.0.0.1", port(cloud), context=context, timeout=20)
    connection.request("GET", "/v1", headers={"origin": "https://dashboard"})
    answer = connection.getresponse()
    assert answer.getheader("access-control-allow-origin") == "https://dashboard"
    assert json.loads(answer.read())["self"].startswith("https://")
    connection.close()
    cloud.restart(*REGISTRY, "--services", "storage")
    assert "control" not in {role["name"] for role in cloud.status()["roles"]}


def test_a_service_that_does_not_exist_is_refused(cloud: RunningCloud) -> None:
    done = cloud.atoll("up", "--listen", "127.0.0.1:0", *REGISTRY, "--services", "storage,libary")
    assert done.returncode == 2
    assert done.stderr.endswith(
        "atoll: control: services: no service 'libary'; there are storage, library\n"
    )
