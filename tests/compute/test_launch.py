"""`atoll launch`, `ssh`, `ls` and `rm`, against services in this process and a simulated host."""

import json
from functools import partial
from ipaddress import IPv4Network

import pytest
import trio
from click.testing import CliRunner
from sqlalchemy import true

from atoll.cli import cli
from atoll.errors import OperatorError
from atoll.http.client import HttpAnswer
from atoll.sql.transaction import SYSTEM
from compute import model, preflight
from compute.cli.servers import boot, commands
from compute.cli.servers.cloud import Cloud
from compute.cli.servers.launch import Launch
from compute.service import servers
from compute.service.desired_state import changes_since
from net.defaults.first_start import create_networks
from tests.atoll.web.asgi_client import ask
from tests.compute.aws import HOST, aws_cloud, upload_image
from tests.compute.launch_samples import bootable_iso, write_catalog
from tests.compute.nova import nova
from tests.compute.test_metadata import KEY
from tests.distinct import distinct_bytes
from tests.image.web_server import WebServer

pytestmark = pytest.mark.slow

DISK = distinct_bytes(1_200_000)
CONSOLE = f"""Authorized keys from /home/ann/.ssh/authorized_keys for user ann
-----BEGIN SSH HOST KEY KEYS-----
{KEY}
-----END SSH HOST KEY KEYS-----
"""


class Shell:
    """Runs commands in a thread, and passes their requests to the services."""

    def __init__(self, cloud, web):
        self.cloud, self.web = cloud, web
        self.compute = cloud.cloud.apps["compute"].state
        self.report = {"state": "done"}
        self.executed = []
        self._token = trio.lowlevel.current_trio_token()

    async def run(self, line):
        """Return a command's output, with its error if it fails."""
        result = await trio.to_thread.run_sync(CliRunner().invoke, cli, line.split())
        if isinstance(result.exception, OperatorError):
            return f"{result.output}FAILED: {result.exception}"
        if result.exception:
            raise result.exception
        return result.output

    async def resources(self):
        """Return the ids of all that a launch may create, except images."""
        ids = []
        for path in (
            "network/v2.0/floatingips",
            "network/v2.0/security-groups",
            "network/v2.0/ports",
            "compute/v2.1/servers",
            "compute/v2.1/os-keypairs",
            "volume/v3/demo/volumes",
        ):
            ids += [row.get("id") or row["keypair"]["name"] for row in await self.get(path)]
        return sorted(ids)

    async def get(self, path, method="GET", body=None):
        headers = {"x-auth-token": self.cloud.demo_person.token}
        answer = await ask(self.cloud.app, method, f"/{path}", headers=headers, body=body)
        assert answer.status < 300, answer
        return next(value for value in answer.json.values() if not isinstance(value, str))

    async def call(self, function, *args):
        """From a command's event loop, run a function in that of the services."""
        run = partial(trio.from_thread.run, function, *args, trio_token=self._token)
        return await trio.to_thread.run_sync(run)

    async def request(self, method, target, headers, body, _size_bytes):
        data = b"".join([bytes(chunk) async for chunk in body])
        headers = {name.lower(): value for name, value in headers}
        answer = await self.call(
            partial(ask, self.cloud.app, method, target, headers=headers, body=data)
        )
        return HttpAnswer(answer.status, dict(answer.headers), answer.body)

    async def aclose(self):
        pass

    async def answers_ssh(self, _network, _address):
        """Stand in for the probe, and post the guests' reports."""

        def report(tx):
            tx.update(model.servers, true(), first_boot=self.report)

        await self.call(self.compute.write, SYSTEM, report)
        return True


@pytest.fixture
async def shell(tmp_path, monkeypatch):
    async def console_log(_cloud, _server):
        return CONSOLE

    with WebServer() as web:
        settings = write_catalog(tmp_path / "catalog.toml", web, "debian-13", DISK)
        async with aws_cloud(tmp_path, settings) as cloud:
            net = cloud.cloud.apps["network"].state
            await net.write(SYSTEM, create_networks, HOST, IPv4Network("172.24.0.0/24"))
            shell = Shell(cloud, web)
            variables = {
                "OS_AUTH_URL": "http://127.0.0.1:5000/identity",
                "OS_USERNAME": "demo",
                "OS_PROJECT_NAME": "demo",
                "OS_PASSWORD": cloud.cloud.passwords.demo,
            }
            monkeypatch.setenv("HOME", str(tmp_path))
            monkeypatch.delenv("XDG_STATE_HOME", raising=False)
            monkeypatch.delenv("ATOLL_DATA", raising=False)
            monkeypatch.chdir(tmp_path)
            monkeypatch.setattr(commands, "cloud_variables", lambda _data: variables)
            monkeypatch.setattr(commands, "_exec", shell.executed.append)
            monkeypatch.setattr(commands, "check_setup", str)
            monkeypatch.setattr(commands, "check_ssh", lambda: None)
            monkeypatch.setattr("atoll.client.session.HttpClient", lambda *_, **__: shell)
            monkeypatch.setattr(boot, "answers_ssh", shell.answers_ssh)
            monkeypatch.setattr(boot, "POLL_S", 0.01)
            monkeypatch.setattr(Cloud, "console_log", console_log)
            yield shell


async def test_launch_ssh_ls_rm(shell, tmp_path):
    before = await shell.resources()
    output = await shell.run("launch debian-13 web --open 80,53/udp --disk 3 --ssh")
    (web,) = json.loads(await shell.run("ls --json"))
    assert f"web is ready at {web['address']} (m1.small: 1 vCPU, 2 GiB, 3 GiB disk)" in output
    assert "Log in     atoll ssh web\n" in output
    assert (await shell.run("ls")).split()[6:] == [
        *("web", "ACTIVE", "done", web["address"], "m1.small", "debian-13")
    ]
    assert web["address"].startswith("172.")
    (group,) = await shell.get("network/v2.0/security-groups?name=web-ports")
    rules = {(rule["protocol"], rule["port_range_min"]) for rule in group["security_group_rules"]}
    assert rules == {(None, None), ("tcp", 80), ("udp", 53)}

    await shell.run("ssh root@web df -h --data x")
    login, command = shell.executed
    assert login[-4:] == ["-l", "ann", "--", web["address"]]
    assert command[-8:] == ["-l", "root", "--", web["address"], "df", "-h", "--data", "x"]
    assert "-oStrictHostKeyChecking=yes" in login
    assert f'-oIdentityFile="{tmp_path}/.ssh/atoll_ed25519"' in command
    assert (tmp_path / ".ssh/atoll_ed25519").stat().st_mode & 0o777 == 0o600
    hosts = tmp_path / ".local/state/atoll/known_hosts" / web["id"]
    assert hosts.read_text().split() == [web["id"], *KEY.split()[:2]]

    assert "already called 'web'" in await shell.run("launch debian-13 web")
    assert "db is booting" in await shell.run("launch debian-13 db --size nano --timeout 0")
    assert shell.web.asked == ["/SUMS", "/disk.img"]
    assert "no server 'wbe'" in await shell.run("rm db wbe")
    assert "still in use: key pair atoll-launch-" in await shell.run("rm web")
    assert await shell.run("rm db") == "deleted db\n"
    with trio.fail_after(30):
        while await shell.resources() != before:  # the volume is deleted in the background
            await trio.sleep(0.05)
    assert not hosts.exists()


async def test_names_that_others_chose_are_not_trusted(shell, tmp_path, monkeypatch):
    async def no_log(_cloud, _server):
        return ""

    monkeypatch.setattr(Cloud, "console_log", no_log)
    await shell.run("launch small web --size nano --timeout 0")
    (web,) = await shell.get("compute/v2.1/servers/detail")
    await shell.compute.write(SYSTEM, lambda tx: tx.delete(model.key_pairs, true()))
    await shell.run("ssh web")
    assert f'-oIdentityFile="{tmp_path}/.ssh/atoll_ed25519"' in shell.executed.pop()

    # A rotation moves the default key, which other key pairs may contain.
    former = (tmp_path / ".ssh/atoll_ed25519").rename(tmp_path / "id_ed25519.1")
    await shell.run(f"ssh --data {tmp_path} web")
    assert f'-oIdentityFile="{former}"' in shell.executed.pop()
    former.rename(tmp_path / ".ssh/atoll_ed25519")

    metadata = {"metadata": {"login_user": "a;b"}}
    await shell.get(f"compute/v2.1/servers/{web['id']}/metadata", "POST", metadata)
    assert "'a;b' is not a valid user name" in await shell.run("ssh web")

    (tmp_path / "mine.pub").write_text(KEY)
    mine = {"keypair": {"name": "atoll-launch-mine", "public_key": KEY}}
    await shell.get("compute/v2.1/os-keypairs", "POST", mine)
    await shell.run("launch small db --size nano --timeout 0 --key mine.pub")
    assert await shell.run("rm db") == "deleted db\n"
    assert "atoll-launch-mine" in await shell.resources()


@pytest.mark.long
async def test_a_failed_launch_leaves_only_what_it_names(shell, tmp_path):
    before = await shell.resources()
    (tmp_path / "empty.img").touch()
    assert "try: small, debian-13" in await shell.run("launch debain web")
    assert "m1.nano (1 vCPU, 128 MiB)" in await shell.run("launch debian-13 web --size huge")
    assert await shell.run("launch empty.img web") == "FAILED: empty.img is empty"
    shell.web.put("disk.img", b"another disk")
    assert (await shell.run("launch debian-13 web")).startswith(
        "FAILED: debian-13 could not be downloaded: The checksum is wrong"
    )
    assert [image["name"] for image in await shell.get("image/v2/images")] == ["small"]

    shell.web.put("disk.img", DISK)
    await shell.compute.write(SYSTEM, lambda tx: tx.update(model.hosts, true(), is_enabled=False))
    output = await shell.run("launch debian-13 web --open 80")
    assert (
        "# Kept: image debian-13.\nFAILED: the server could not be created: No valid host" in output
    )
    assert await shell.resources() == before

    await shell.compute.write(SYSTEM, lambda tx: tx.update(model.hosts, true(), is_enabled=True))
    shell.report = {"state": "failed", "step": "runcmd", "exit_code": 3, "message": "\x1b[2J"}
    output = await shell.run("launch small web")
    assert "# Kept: server web at 172." in output
    assert output.endswith("FAILED: The first boot failed in runcmd with exit code 3. \\x1b[2J")


async def test_an_interrupted_launch_is_rolled_back(shell, monkeypatch):
    async def interrupt(launch, server_id):
        await add_address(launch, server_id)
        raise KeyboardInterrupt

    before, add_address = await shell.resources(), Launch._add_address
    monkeypatch.setattr(Launch, "_add_address", interrupt)
    with pytest.raises(SystemExit):
        await shell.run("launch small web --open 80")
    assert await shell.resources() == before


@pytest.mark.long
async def test_an_iso_boots_as_a_cd_and_a_moved_address_is_kept(shell, tmp_path):
    (tmp_path / "setup.iso").write_bytes(bootable_iso())
    assert "use atoll console, not --ssh" in await shell.run("launch setup.iso pc --ssh")
    assert "atoll console --screen pc" in await shell.run("launch setup.iso pc")
    changes = await shell.compute.read(SYSTEM, changes_since, "0" * 32, 1, HOST, 0)
    disk, cd = changes["documents"][-1]["guest"]["disks"]
    assert (disk["size_bytes"], "is_cd" in disk, cd["is_cd"]) == (20 * 2**30, False, True)

    (other,) = await shell.get("network/v2.0/ports?name=web")
    addresses = await shell.get("network/v2.0/floatingips")
    for address in sorted(addresses, key=lambda one: one["description"]):
        port_id = other["id"] if address["description"] else None
        path = f"network/v2.0/floatingips/{address['id']}"
        await shell.get(path, "PUT", {"floatingip": {"port_id": port_id}})
    assert "still in use: floating IP" in await shell.run("rm pc")


async def test_an_iso_needs_a_host_with_a_cd_drive(tmp_path):
    async with nova(tmp_path) as cloud:
        await cloud.simulate("old", has_cd_drive=False)
        iso = cloud.shelf.new_image(is_iso=True).id
        refused = await cloud.alice.becomes(await cloud.alice.create(imageRef=iso), "ERROR")
        assert "cannot boot an ISO image" in refused["fault"]["message"]
        await cloud.simulate("new")
        server_id = await cloud.alice.create(imageRef=iso)
        assert (await cloud.alice.becomes(server_id, "ACTIVE"))["image"]["id"] == iso
        disk, cd = await cloud.compute.read(SYSTEM, servers.disks_of, server_id)
        assert (disk["source"], cd["source"]) == ({}, {"image_id": iso})
        assert await cloud.compute.read(SYSTEM, servers.free_number, servers.DISKS, server_id) == 1
        await cloud.alice.act(server_id, "rebuild", {"imageRef": cloud.shelf.new_image().id})
        await cloud.alice.becomes(server_id, "ACTIVE")
        assert len(await cloud.compute.read(SYSTEM, servers.disks_of, server_id)) == 1


@pytest.mark.long
async def test_stop_start_and_restart(shell):
    await shell.run("launch small web --size nano --timeout 0")
    assert "no server 'wbe'" in await shell.run("stop web wbe")
    for verb in ("restart", "stop", "stop", "start", "stop", "restart"):
        assert (await shell.run(f"{verb} web")).endswith("ed web\n")
        (web,) = await shell.get("compute/v2.1/servers/detail")
        assert web["status"] == ("SHUTOFF" if verb == "stop" else "ACTIVE")
    actions = await shell.get(f"compute/v2.1/servers/{web['id']}/os-instance-actions")
    assert sorted(it["action"] for it in actions)[1:] == ["reboot", *["start"] * 2, *["stop"] * 2]


@pytest.mark.long
async def test_a_failed_launch_suggests_setup_and_tiny(shell, monkeypatch):
    await upload_image(shell.cloud, "tiny")
    shell.web.put("SUMS", b"")
    monkeypatch.delenv("OS_AUTH_URL", raising=False)
    monkeypatch.setattr(commands, "check_setup", preflight.check_setup)
    monkeypatch.setattr(preflight, "PROGRAM", "no-such-qemu")
    output = await shell.run("launch debian-13 web")
    assert "atoll setup" in output
    assert "atoll launch tiny" in output
