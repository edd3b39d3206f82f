"""Follows the pages on settings, encryption and Vault on real clouds."""

import json
import os
import re
import subprocess
import threading
from base64 import b64decode, b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import count

import boto3
import pytest
import trio
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from storage.model.errors import UnavailableError
from storage.node.running import run_on_cloud
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.registers.recorder import Recorder
from storage.proxy.system_containers import ensure_container
from storage.volume.backups import CONTAINER, is_list
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import files_with, qemu_io
from tests.cluster.machines import MachineShell, three_machines
from tests.pages import HOW_TO, PATH, ROOT, Reader, Shell

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=900)]

VAULT = ROOT / "build" / "vault" / "bin" / "vault"
SECRET = b"\xa7" * 64
SIZES = (1, 500, 3000, 90000)
"""In units of `SECRET`: in the index, in a pack, and in files."""
SETTINGS = "server.workers = 1\nsupervisor = {ready_deadline_s = 300, silence_s_max = 300}\n"


def run(shell, command, status=0):
    actual, output = shell.run(command)
    assert actual == status, f"{command}\n{output}"
    return output


def client_of(data, address="127.0.0.1:8080"):
    keys = RunningCloud(data).credentials()
    client = boto3.client(
        "s3",
        endpoint_url=f"http://{address}",
        region_name="us-east-1",
        aws_access_key_id=keys["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=keys["AWS_SECRET_ACCESS_KEY"],
        config=Config(retries={"total_max_attempts": 1}),
    )
    return closing(client)


@contextmanager
def cloud_in(folder, flags, settings="", **variables):
    (data := folder / "data").mkdir(parents=True)
    (data / "atoll.toml").write_text(SETTINGS + settings)
    shell = Shell(folder / "home", ATOLL_DATA=data, **variables)
    try:
        run(shell, f"atoll up --detach {flags}")
        run(shell, f". {data}/credentials.env")
        yield shell, data
    finally:
        shell.run("atoll down")
    assert [
        line for line in (data / "log/atoll.log").read_text().splitlines() if "Traceback" in line
    ] == []


@contextmanager
def writing(*clients):
    """Overwrite a few objects, through any node that answers, and check each before the next."""
    is_over, latest = threading.Event(), {}

    def request(method, **arguments):
        for client in clients[:-1]:
            try:
                return getattr(client, method)(Bucket="busy", **arguments)
            except (BotoCoreError, ClientError):
                continue
        return getattr(clients[-1], method)(Bucket="busy", **arguments)

    def write():
        for number in count():
            if (key := str(number % 200)) in latest:
                assert request("get_object", Key=key)["Body"].read() == latest[key]
            latest[key] = SECRET + b"%d" % number
            request("put_object", Key=key, Body=latest[key])
            if is_over.wait(0.05):
                return

    request("create_bucket")
    with ThreadPoolExecutor() as threads:
        writer = threads.submit(write)
        try:
            yield
        finally:
            is_over.set()
        writer.result()
    assert {key: request("get_object", Key=key)["Body"].read() for key in latest} == latest


def test_cluster_settings(tmp_path):
    with three_machines(tmp_path, "--services", "identity") as (one, two, three):
        own, data = two.folder.config_file.read_text(), one.folder.root
        shell = MachineShell(two)
        two.folder.config_file.write_text(own)
        assert "at least" in run(shell, "atoll config set log.level=debug s3.buckets_max=-1", 2)
        with (
            client_of(data, f"{one.address}:8080") as first,
            client_of(data, f"{two.address}:8080") as second,
            writing(first, second),
        ):
            Reader(HOW_TO / "cluster-settings.md", {"": shell}).follow()

        three.folder.config_file.write_text(own + "[s3]\nbuckets_max = 'x'\n")
        assert "no node was restarted" in run(shell, "atoll cluster restart", 2)
        three.atoll("down")
        target = """'s3.replication_targets={"arn:aws:s3:::b"="http://id:hush@127.0.0.1:1/b"}'"""
        assert "three: it does not respond" in run(shell, f"atoll config set {target}")
        assert "hush" not in run(shell, "atoll config get; atoll config history")
        assert not files_with(b"hush", data / "devices")
        for command in ("cluster restart", "encryption rotate", "encryption retire"):
            assert "three: it does not respond" in run(shell, f"atoll {command}", 2)
        assert "may be too low" in run(shell, "atoll encryption status", 1)

        three.folder.config_file.write_text(own + "[s3]\nbuckets_max = 7\n")
        three.start()
        wait_for(lambda: "hush" in (three.folder.root / "cluster.json").read_text(), 60)
        assert "overrides 50" in run(shell, "atoll config diff", 1)
        warning = "s3.buckets_max must agree, but differs between (one, two) and (three)"
        assert warning in run(shell, "atoll health", 1)


def test_a_fatal_setting_is_undone_and_a_new_node_inherits_the_rest(tmp_path):
    shell = Shell(tmp_path / "home", ATOLL_DATA=tmp_path / "one")
    up = "atoll up --detach --services storage --set server.workers=1"
    name, two = "supervisor.ready_deadline_s", f"--data {tmp_path}/two"
    try:
        run(shell, f"atoll cluster init --address 127.0.0.1 --listen 127.0.0.1:8080 && {up}")
        run(shell, f"atoll config set s3.buckets_max=7 {name}=0.1 && atoll down")
        assert shell.run(up)[0]
        run(shell, f"{up} --set {name}=300 && atoll config set --unset {name}")
        token = max(run(shell, "atoll cluster token").split(), key=len)
        run(shell, f"atoll node join {token} {two} --address 127.0.0.2 --listen 127.0.0.2:8080")
        run(shell, f"{up} {two}")
        row = run(shell, f"atoll config get s3.buckets_max {two}").split()[-3:]
        assert row == ["7", "cluster", "7"]
    finally:
        shell.run(f"atoll down {two}; atoll down")


def write_key_file(path, *versions):
    lines = (f'{number} = "{b64encode(bytes([number]) * 32).decode()}"\n' for number in versions)
    path.write_text("[keys.own.versions]\n" + "".join(lines))


def fill_bucket(s3):
    """Store every kind of object; return the arguments that complete an open upload."""
    s3.create_bucket(Bucket="all", ObjectLockEnabledForBucket=True)
    kinds = {
        "plain": {},
        "cold": {"StorageClass": "STANDARD_IA"},
        "kms": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "own"},
        "default-kms": {"ServerSideEncryption": "aws:kms"},
        "locked": {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2100-01-01"},
    }
    for key, options in kinds.items():
        for size in SIZES:
            put = s3.put_object(Bucket="all", Key=key, Body=SECRET * size, **options)
            assert put["ServerSideEncryption"]
    s3.copy_object(Bucket="all", Key="copy", CopySource="all/plain")
    s3.delete_object(Bucket="all", Key="plain")
    for key in ("parts", "open"):
        upload = {"Bucket": "all", "Key": key}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        etag = s3.upload_part(**upload, PartNumber=1, Body=SECRET * 9)["ETag"]
        upload["MultipartUpload"] = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
        if key == "parts":
            s3.complete_multipart_upload(**upload)
    return upload


def state_of(s3, bucket):
    """Read every version; return all that clients see of them."""
    state = s3.list_object_versions(Bucket=bucket)["Versions"]
    for version in list(state):
        response = s3.get_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
        assert response.pop("Body").read() == SECRET * (version["Size"] // len(SECRET))
        state.append(response | {"ResponseMetadata": None})
    return state, s3.list_objects_v2(Bucket=bucket)["Contents"]


def import_bucket(shell, folder):
    with (
        cloud_in(folder, "--services storage --listen 127.0.0.1:9000") as (_, data),
        client_of(data, "127.0.0.1:9000") as s3,
    ):
        s3.create_bucket(Bucket="imported")
        for size in SIZES:
            s3.put_object(Bucket="imported", Key=str(size), Body=SECRET * size)
        assert files_with(SECRET, data / "devices")  # so the search can find plaintext
        keys = RunningCloud(data).credentials()
        (folder / "secret").write_text(keys["AWS_SECRET_ACCESS_KEY"])
        login = f"--user {keys['AWS_ACCESS_KEY_ID']} --secret-file {folder}/secret"
        run(shell, f"atoll import run old --from http://127.0.0.1:9000 {login}")
        run(shell, "atoll import finish old")


def attach(shell, name):
    return json.loads(run(shell, f"atoll volume attach {name} --json"))["uri"]


def copy_backup_list(s3):
    """Turn the backup's list into a version under a KMS key, as its owner may."""
    s3.put_bucket_versioning(Bucket=CONTAINER, VersioningConfiguration={"Status": "Enabled"})
    entries = s3.list_objects_v2(Bucket=CONTAINER)["Contents"]
    (key,) = (entry["Key"] for entry in entries if is_list(CONTAINER, entry["Key"]))
    place = {"Bucket": CONTAINER, "Key": key}
    s3.copy_object(**place, CopySource=place, ServerSideEncryption="aws:kms", SSEKMSKeyId="own")
    s3.delete_object(**place, VersionId="null")


def test_a_command_that_stalls_through_a_retirement_stores_nothing(tmp_path, monkeypatch):
    async def stall(recorder, *arguments, **options):
        monkeypatch.undo()
        commands = "atoll encryption rotate && atoll encryption retire"
        assert "Erased version 1" in await trio.to_thread.run_sync(run, shell, commands)
        return await recorder.store(*arguments, **options)

    async def write(running):
        store = running.node.store
        container = await ensure_container(store, "AUTH_demo", "c")
        monkeypatch.setattr(Recorder, "store", stall)
        with pytest.raises(UnavailableError, match="master key was replaced"):
            await store.put_object(container, "a", Attributes("", {}, {}), BytesBody(b"data"))
        assert await store.object(container, "a") is None

    shell = Shell(tmp_path / "home", ATOLL_DATA=tmp_path / "data")
    try:
        run(shell, "atoll up --detach --services storage --set storage.object_encryption=true")
        run_on_cloud(tmp_path / "data", write)
    finally:
        shell.run("atoll down")


def test_encryption_and_rotation(tmp_path):
    write_key_file(keys := tmp_path / "keys.toml", 1)
    flags = "--nodes 3 --services identity,image --policy 3 --policy cold=ec:2+1,class=STANDARD_IA"
    with (
        cloud_in(tmp_path, f"{flags} --set s3.kms_key_file={keys}") as (shell, data),
        client_of(data) as s3,
    ):
        page = Reader(HOW_TO / "encrypt.md", {"": shell})
        page.follow("Encrypt")
        upload = fill_bucket(s3)
        import_bucket(shell, tmp_path / "source")
        (tmp_path / "home" / "file").write_bytes(SECRET * 2**14)
        run(shell, "swift upload all file && openstack image create --file file image")
        run(shell, "atoll volume create disk --size 8M")
        qemu_io(uri := attach(shell, "disk"), "write -P 0xa7 0 1M")
        run(shell, "atoll volume backup disk backup")
        before = state_of(s3, "all"), state_of(s3, "imported")
        old = json.loads((data / "cluster.json").read_text())["encryption_secrets"][0]
        counts = json.loads(run(shell, "atoll encryption status --json"))["keys"]
        assert counts[0]["volumes"] >= 1  # the backup's clone may still exist
        assert (counts[0]["backups"], counts[-1]["objects"]) == (1, len(SIZES))

        copy_backup_list(s3)
        with writing(s3):
            page.follow("Rotate", "Retire")
            write_key_file(keys, 1, 2)
            page.follow("Rotate a KMS key")
        write_key_file(keys, 2)
        run(shell, "atoll reload")

        assert (state_of(s3, "all"), state_of(s3, "imported")) == before
        s3.complete_multipart_upload(**upload)
        assert s3.get_object(Bucket="all", Key="open")["Body"].read() == SECRET * 9
        run(shell, "openstack image save image | cmp - file")
        run(shell, "atoll volume restore backup restored")
        for export in (uri, attach(shell, "restored")):
            qemu_io(export, "read -P 0xa7 0 1M")
        run(shell, "atoll fsck")
    assert not files_with(SECRET, data)
    assert not files_with(old.encode(), data)


@contextmanager
def vault_server(folder):
    """Run a development server with TLS; yield the variables for its client."""
    folder.mkdir()
    flags = "-dev-tls", "-dev-root-token-id=root", f"-dev-tls-cert-dir={folder}"
    with subprocess.Popen([VAULT, "server", *flags], env={"HOME": folder, "PATH": PATH}) as server:
        try:
            wait_for((folder / ".vault-token").exists, 60)
            yield {
                "VAULT_ADDR": "https://127.0.0.1:8200",
                "VAULT_TOKEN": "root",
                "VAULT_CACERT": folder / "vault-ca.pem",
                "PATH": f"{PATH}{os.pathsep}{VAULT.parent}",
            }
        finally:
            server.kill()


@pytest.mark.skipif(not VAULT.exists(), reason="Vault is not installed; run tools/long/vault.sh")
def test_vault(tmp_path):
    settings, token = "storage.object_encryption = true\n", tmp_path / "token"
    with (
        vault_server(tmp_path / "vault") as variables,
        cloud_in(tmp_path, "--services storage", settings, **variables) as (shell, data),
        client_of(data) as s3,
    ):
        s3.create_bucket(Bucket="all")
        s3.put_object(Bucket="all", Key="a", Body=SECRET)
        run(shell, "atoll volume create disk --size 8M --encrypted")
        page = Reader(HOW_TO / "vault.md", {"": shell}, {"/etc/atoll-token": str(token)})
        page.follow("Prepare the server")
        run(shell, "export VAULT_TOKEN=$(vault token create -policy=root -ttl=1h -field=token)")
        page.follow("Configure each node")
        run(shell, "vault token revoke -self && export VAULT_TOKEN=root")  # the operator logs out
        run(shell, f"echo \"ca_file = '$VAULT_CACERT'\" >> {data}/atoll.toml")
        page.follow("Move the key")
        retired, wrapped = json.loads((data / "cluster.json").read_text())["encryption_secrets"]
        decrypt = f"vault write -field=plaintext transit/decrypt/atoll ciphertext={wrapped}"
        secret = b64decode(run(shell, decrypt))
        assert not retired
        for form in (
            max(re.split(b"[\0\n]", secret), key=len),
            secret.hex().encode(),
            b64encode(secret),
            SECRET,
        ):
            assert not files_with(form, data)

        assert "last_renewal" in run(shell, f"vault token lookup $(cat {token})")
        assert "master key" not in shell.run("atoll health")[1]
        run(shell, f"vault token revoke $(cat {token})")
        wait_for(lambda: f"write a new token to {token}" in shell.run("atoll health")[1], 120)
        before = state_of(s3, "all")
        assert "permission denied" in run(shell, "atoll encryption rotate", 2)
        assert "permission denied" in run(shell, "atoll cluster restart", 2)
        run(shell, "atoll down && atoll up --detach --services storage")
        assert "cannot unwrap a master key" in run(shell, "atoll health", 3)
        for request in (s3.get_object, s3.put_object):
            with pytest.raises(ClientError) as refusal:
                request(Bucket="all", Key="a")
            assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
        run(shell, f"vault token create -policy=atoll -orphan -ttl=3h -field=token > {token}")
        wait_for(lambda: "the token expires in 3 h" in shell.run("atoll health")[1], 120)
        assert state_of(s3, "all") == before
        qemu_io(attach(shell, "disk"), "write -P 0xa7 0 1M", "read -P 0xa7 0 1M")
