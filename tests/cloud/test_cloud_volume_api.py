"""The remote volume API of a real node, through HTTP and `atoll volume --endpoint`."""

import json
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import jsonschema
import pytest
from click.testing import CliRunner

from atoll.http.client import HttpAnswer, HttpFailedError, HttpUnreachableError
from benchmarks.load import free_port
from storage.volume.cli import volume_group
from storage.volume.errors import MissingError
from storage.volume.remote import openapi
from storage.volume.remote.client import RemoteClient
from storage.volume.remote.protocol import PREFIX
from tests.cloud.volume_commands import is_refused, qemu_io, run, volume
from tests.minio_server import minio_server
from tests.volume.test_offsite_cloud import Operator

MIB = 2**20
DOCUMENT = json.loads(openapi.document())


class Api:
    """Sends requests, and checks the responses against the OpenAPI document."""

    def __init__(self, cloud, token):
        self.cloud, self.token = cloud, token

    def send(self, operation, body, method="POST"):
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        with closing(HTTPConnection(self.cloud.host, self.cloud.port, timeout=60)) as connection:
            connection.request(method, PREFIX + operation, body, headers)
            response = connection.getresponse()
            return response.status, json.load(response)

    def __call__(self, operation, **fields):
        status, body = self.send(operation, json.dumps(fields))
        assert status == 200, body
        content = DOCUMENT["paths"][f"/{operation}"]["post"]["responses"]["200"]["content"]
        jsonschema.Draft202012Validator(DOCUMENT | content["application/json"]["schema"]).validate(
            body
        )
        return body["result"]

    def error(self, operation, **fields):
        status, body = self.send(operation, json.dumps(fields))
        return f"{status} {body['error']}"


def create_token(cloud, pool):
    return volume(cloud, "token", "create", pool, "--pool", pool, "--quota", "8M")["token"]


def test_the_openapi_file_is_fresh():
    path = Path(__file__).parents[2] / "docs/reference/volume-api.json"
    assert path.read_text() == openapi.document(), "run `make docs`"


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("--endpoint http://127.0.0.1:1 backup a b", "only on a node"),
        ("--endpoint http://127.0.0.1:1 list --data x", "mutually exclusive"),
        ("--endpoint http://127.0.0.1:1 quota 1T", "does not allow"),
        ("--endpoint http://127.0.0.1:1 list", "--token-file"),
        ("--endpoint 127.0.0.1:1 list", "not an endpoint"),
        ("--endpoint http://127.0.0.1:1 --ca-file x list", "needs https"),
        ("--pool lab offsite run disk far", "POOL/NAME"),
        ("--token-file x list", "need --endpoint"),
        ("--pool lab top", "cannot precede"),
        ("token create t --pool cinder", "manages the pool"),
        ("diff a@x b@y", "of one volume"),
    ],
)
def test_bad_arguments_are_refused(arguments, reason):
    result = CliRunner().invoke(volume_group, arguments.split())
    assert reason in f"{result.stderr}{result.exception}"


def scripted_client(*outcomes):
    async def post(*_):
        if isinstance(outcome := next(remaining), Exception):
            raise outcome
        return HttpAnswer(200 if "result" in outcome else 404, {}, json.dumps(outcome).encode())

    client, remaining = RemoteClient(None, "http://a.test,http://b.test", str), iter(outcomes)
    client._post = post
    return client


async def test_a_deletion_whose_response_was_lost_succeeds():
    missing = {"kind": "MissingError", "error": "there is no volume"}
    await scripted_client(HttpFailedError(), missing).delete("disk")
    with pytest.raises(MissingError):
        await scripted_client(HttpUnreachableError(), missing).delete("disk")


async def test_the_client_ignores_fields_of_newer_releases():
    client = scripted_client({"result": {"": {"used_bytes": 1, "unique_bytes": 0, "newer": 2}}})
    assert (await client.usage("disk"))[""].used_bytes == 1


@pytest.mark.long
def test_repeated_and_refused_requests_change_nothing(cloud):
    cloud.start("--workers", "1")
    assert Api(cloud, "").send("openapi.json", None, "GET") == (200, DOCUMENT)
    assert Api(cloud, "").error("list").startswith("401 the request needs the header")
    assert Api(cloud, "lab.0").error("list").startswith("401 the token is not valid")
    assert not cloud.storage.volumes.exists()  # the volume process still sleeps
    api, neighbor = (Api(cloud, create_token(cloud, pool)) for pool in ("lab", "other"))
    for operation, fields in (
        ("create", {"name": "a", "size_bytes": MIB}),
        ("clone", {"name": "a", "new": "b"}),
        ("snapshot", {"names": ["a", "b"], "snapshot": "both"}),
        ("snapshot", {"names": ["a"], "snapshot": "uri"}),
        ("revert", {"name": "a", "snapshot": "both"}),
        ("resize", {"name": "a", "size_bytes": 2 * MIB}),
        ("limit", {"name": "a", "limits": {"total_iops": {"per_s": 5}}}),
        ("usage", {"name": "a"}),
        ("attach", {"name": "a", "attachment": "x", "mode": "take-over"}),
        ("detach", {"name": "b", "attachment": "x"}),
    ):
        assert api(operation, **fields) == api(operation, **fields)
    before = api("list")
    assert "socket=" not in json.dumps(before)
    assert neighbor("list") == []
    for error, start in (
        (neighbor.error("delete", name="b", pool="lab"), "403 the token 'other' is for the pool"),
        (neighbor.error("delete", name="b"), "404 there is no volume 'b'"),
        (neighbor.error("delete", name="lab/b"), "400 Invalid input for name"),
        (Api(cloud, api.token + "0").error("list"), "401"),
        (api.error("clone", name="a", new="c", into="other"), "400 Invalid input for into"),
        (api.error("set_quota", size_bytes=0), "404 there is no such operation"),
        (api.error("create", name="c", size_bytes=6 * MIB), "507"),
        (api.error("resize", name="a", size_bytes=8 * MIB), "507"),
        (api.error("create", name="c", size_bytes="1G"), "400 Invalid input for size_bytes"),
        (api.error("create", name="b", size_bytes=MIB), "409"),
        (api.error("create", name="a", size_bytes=MIB, request_id="2"), "409"),
        (api.error("snapshot", names=["a", "b"], snapshot="uri"), "409"),
        (api.error("attach", name="a", attachment="y"), "409"),
        (api.error("limit", name="a", limits={"iops": {}}), "400"),
        (api.error("get", name="a" * 20_000), "413"),
    ):
        assert error.startswith(start)
    assert [api.send("list", b"[" * 9000)[0], api.send("list", None, "GET")[0]] == [400, 405]
    assert api("list") == before
    volume(cloud, "--pool", "lab", "attach", "b", "--as", "y", "--failover")
    uris = [view["uri"] for view in volume(cloud, "--pool", "lab", "list")]
    assert [is_refused(uri) for uri in uris] == [False, False]
    warning = cloud.atoll("volume", "token", "revoke", "lab").stderr
    assert [is_refused(uri) for uri in uris] == [True, False]
    assert warning.splitlines()[1:] == ["  atoll volume --pool lab detach b --as y --force"]
    assert api.error("list") == "401 the token 'lab' was revoked"
    assert any(event.get("operation") == "volumes:clone" for event in cloud.events())


@pytest.mark.long
def test_a_hypervisor_needs_only_a_token(cloud, tmp_path):
    def remote(*arguments):
        variables = {"XDG_CONFIG_HOME": str(tmp_path), "ATOLL_DATA": str(tmp_path / "none")}
        result = CliRunner(env=variables).invoke(volume_group, [*flags, *arguments, "--json"])
        return str(result.exception) if result.exit_code else json.loads(result.stdout)

    image = tmp_path / "image"
    cloud.start("--tls")
    (tmp_path / "token").write_text(create_token(cloud, "lab") + "\r\n", "utf-16")
    flags = [f"--endpoint=https://127.0.0.1:{free_port()},https://127.0.0.1:{cloud.port}"]
    flags.append(f"--token-file={tmp_path}/token")
    assert "certificate verify failed" in remote("list")
    flags.append(f"--ca-file={cloud.folder.root}/tls/authority.pem")
    assert remote("create", "disk", "--size", "2M")["size_bytes"] == 2 * MIB
    assert "already" in remote("create", "disk", "--size", "2M")
    assert remote("clone", "disk", "log")["name"] == "log"
    assert remote("resize", "log", "3M")["size_bytes"] == 3 * MIB
    assert len(remote("snapshot", "disk", "log", "old")) == 2
    uri = remote("attach", "disk")["uri"]
    image.write_bytes(bytes(8192) + b"x" * 4096)
    run("nbdcopy", "--flush", str(image), uri)
    remote("snapshot", "disk", "new")
    changed = {"offset": 8192, "size_bytes": 4096, "is_hole": False}
    assert remote("diff", "disk@old", "disk@new") == [changed]
    assert "no snapshot" in remote("diff", "disk@older", "disk@new")
    assert remote("detach", "disk", "--force")["attachments"] == []
    assert is_refused(uri)
    assert remote("revert", "log@old")["size_bytes"] == 3 * MIB
    assert remote("create", "secret", "--size", "1M", "--encrypted")["is_encrypted"]
    keys = (path := cloud.folder.root / "cluster.json").read_text()
    path.write_text(json.dumps(json.loads(keys) | {"encryption_secrets": ["0" * 64]}))
    assert "master key" in remote("attach", "secret")
    path.write_text(keys)
    assert remote("delete", "secret") == {"deleted": "secret"}
    assert remote("delete", "log", "--with-snapshots") == {"deleted": "log"}

    snapshot = volume(cloud, "--pool", "lab", "list")[0]["snapshots"][1]["uri"]
    extents = json.loads(run("nbdinfo", "--json", "--map=qemu:dirty-bitmap:old", snapshot))
    states = [(extent["offset"], extent["description"]) for extent in extents]
    assert states == [(0, "clean"), (8192, "dirty"), (12288, "clean")]
    assert "qemu:dirty-bitmap:old" in run("nbdinfo", snapshot)
    assert is_refused(snapshot, "--map=qemu:dirty-bitmap:older")
    volume(cloud, "--pool", "lab", "backup", "disk", "backup")
    volume(cloud, "--pool", "lab", "restore", "backup", "restored")
    volume(cloud, "--pool", "lab", "export", "restored", str(tmp_path / "copy"))
    assert (tmp_path / "copy").read_bytes().startswith(image.read_bytes())
    assert volume(cloud, "token", "list")[0]["state"] == "active"


@pytest.mark.long
def test_off_site_backups_keep_the_volumes_of_pools_apart(cloud, tmp_path):
    cloud.start("--workers", "1")
    for pool in ("default", "lab"):
        volume(cloud, "--pool", pool, "create", "disk", "--size", "1M")
    qemu_io(volume(cloud, "--pool", "lab", "attach", "disk")["uri"], "write -D 7 0 1M")
    with minio_server(tmp_path / "minio") as minio:
        minio.client().create_bucket(Bucket="backups")
        (operator := Operator(cloud, minio)).add_target(f"--new-key-file {tmp_path}/key")
        for name in ("disk", "lab/disk"):
            operator.offsite(f"schedule {name} far --last 2")
            operator.offsite(f"run {name} far")
        operator.offsite("restore far lab/disk other/copy")
        refused = cloud.atoll("volume", "offsite", "restore", "far", "disk", "scratch/copy")
        assert "manages the pool scratch" in refused.stderr
        operator.offsite("unschedule lab/disk far")
    assert [view["volume"] for view in volume(cloud, "offsite", "schedules")] == ["disk"]
    qemu_io(volume(cloud, "--pool", "other", "attach", "copy")["uri"], "read -D 7 0 1M")
