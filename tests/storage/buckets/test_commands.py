"""`atoll bucket` and the image's `mc`, in a thread beside a store in memory."""

import json
import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

import click
import pytest
import trio
from click.testing import CliRunner

from atoll.errors import OperatorError
from storage.buckets import administration, connection
from storage.buckets.cli import bucket_group
from storage.minio import encryption
from storage.minio.app import MinioApp
from storage.minio.client.aliases import Aliases
from storage.minio.client.command import mc
from storage.s3.policy.anonymous import anonymous_statements, policy_document
from storage.s3.settings import S3Settings
from tests.storage.s3.replication.replication_steps import serve
from tests.storage.s3.s3_harness import Client, s3_api

pytestmark = pytest.mark.slow
URL = "http://s3.localhost"
DENY = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/x"}


@pytest.fixture
async def s3(monkeypatch, tmp_path):
    fast = partial(encryption.encrypt, suite=encryption.PBKDF2_AES)
    monkeypatch.setattr("storage.minio.admin.encrypt", fast)
    monkeypatch.setattr("tests.storage.s3.s3_harness._check", lambda *_, **__: None)  # JSON errors
    monkeypatch.setattr(
        connection, "trio", SimpleNamespace(run=trio.from_thread.run, sleep=trio.sleep)
    )
    monkeypatch.setattr(connection, "RETRY_PAUSES_S", (0,))
    monkeypatch.chdir(tmp_path)
    for name in "AWS_CA_BUNDLE", "AWS_SESSION_TOKEN", "ATOLL_DATA":
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("MC_CONFIG_DIR", "mc")
    monkeypatch.setenv("AWS_ENDPOINT_URL", URL)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "TEST-TESTER")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "testing-secret")
    async with s3_api(S3Settings(region="eu-west-9")) as api, trio.open_nursery() as nursery:
        monkeypatch.setattr(connection, "real_world", lambda: api.memory.world)
        plain, minio = api.app, MinioApp(api.app, api.iam, api.keys, None, "AUTH_test")
        api.app = lambda scope, *io: (minio if "/minio/" in scope["path"] else plain)(scope, *io)
        nursery.start_soon(serve, api)
        yield api
        nursery.cancel_scope.cancel()


async def run(line, *, fails="", status=0, answer=""):
    """Return a command's output. It must fail with a message if one is given."""
    program, *words = shlex.split(line)
    command = {"bucket": bucket_group, "mc": mc}[program]
    invoke = partial(CliRunner().invoke, command, words, answer, standalone_mode=False)
    result = await trio.to_thread.run_sync(invoke)
    error = result.exception
    if fails:
        assert isinstance(error, OperatorError | click.ClickException), error or result.output
        assert fails in (str(error) if isinstance(error, OperatorError) else error.format_message())
    else:
        assert result.exit_code == status, repr(error)
    return result.output


async def settings(name="photos"):
    return json.loads(await run(f"bucket show {name} --json"))


async def test_life_of_a_bucket(s3, tester, monkeypatch):
    monkeypatch.setattr(administration, "DELETIONS_PER_BATCH", 2)
    shown = await run("bucket create photos --keep-deleted 7d --access download --quota 1M")
    assert re.search(r"Access +download\nQuota +1.0 MiB\n.*\nKeep deleted +7d\n", shown)
    await run("bucket create photos", fails="exists already")
    await run("bucket create photos --ignore-existing --keep-deleted 7d")
    for key in "aab":
        await tester.request("PUT", f"/photos/{key}", body=b"12345")
    assert (await s3.anonymous.request("GET", "/photos/a")).status == 200
    (listed,) = json.loads(await run("bucket list --json"))
    assert (listed["name"], listed["objects"], listed["size_bytes"]) == ("photos", 2, 15)
    await run("bucket set photos --keep-deleted 2d", answer="n\n", fails="nothing was changed")
    assert (await settings())["keep_deleted_days"] == 7
    await run("bucket set photos --keep-deleted off --access private --quota off")
    expected = {"versioning": "suspended", "access": "private", "quota_bytes": None}
    assert expected.items() <= (await settings()).items()
    await run("bucket delete photos", fails="--force")
    await run("bucket delete photos --force", fails="add --yes")
    await run("bucket delete photos --force --yes")
    await run("bucket show photos", fails="NoSuchBucket")


async def test_a_bucket_that_cannot_be_deleted_is_not_emptied(s3, tester):
    for name in "photos", "locked":
        await run(f"bucket create {name}")
        await tester.request("PUT", f"/{name}/k")
    deny = DENY | {"Action": "s3:DeleteBucket", "Resource": "arn:aws:s3:::photos"}
    await tester.call("PutBucketPolicy", Bucket="photos", Policy=json.dumps({"Statement": deny}))
    await run("bucket set locked --retention compliance:1d --yes")
    await tester.request("PUT", "/locked/retained")
    for name, message in ("photos", "AccessDenied"), ("locked", "object lock"):
        await run(f"bucket delete {name} --force --yes", fails=message)
        assert (await tester.request("GET", f"/{name}/k")).status == 200


async def test_retention_needs_confirmation(s3):
    await run("bucket create photos --retention compliance:3d", fails="add --yes")
    await run("bucket create photos --retention off")
    assert not (await settings())["object_lock"]
    assert "governance:3d" in await run("bucket set photos --retention governance:3d --yes")
    assert "on request" in await run("bucket set photos --retention off")


async def test_bad_arguments_change_nothing(s3):
    for flags, message in {
        "--keep-deleted 12h": "whole days",
        "--keep-deleted 0d": "whole days",
        "--keep-deleted 7d --versioning off": "conflict",
        "--retention 30d": "governance:30d",
        "--quota 0": "use off",
        "--data elsewhere": "no cloud is running",
        "--endpoint-url s3.localhost": "must have the form",
    }.items():
        await run(f"bucket create photos {flags}", fails=message)
    await run("bucket delete photos/key", fails="not the name of a bucket")
    await run("bucket create UPPER", fails="InvalidBucketName")
    assert await run("bucket list --json") == "[]\n"


async def test_a_restore_asks_first_and_can_be_undone(s3, tester):
    await run("bucket create photos")
    await run("bucket restore photos --to 1s", fails="never had versioning")
    await run("bucket set photos --keep-deleted 7d")
    for key in "ab":
        await tester.request("PUT", f"/photos/{key}", body=key.encode())
    s3.memory.world.clock.skipped_s += 7200
    await tester.request("DELETE", "/photos/b")
    assert "restore  b\n1 to restore" in await run("bucket restore photos --to 1h --dry-run")
    await run("bucket restore photos --to 1h", answer="n\n", fails="nothing was changed")
    assert (await tester.request("GET", "/photos/b")).status == 404
    output = await run(f"bucket restore photos --to 1h --endpoint-url {URL}", answer="y\n")
    assert output.count(f"Z --endpoint-url={URL}\n") == 2
    assert output.endswith("1 restored (0 KiB), 0 deleted, 0 skipped, 1 unchanged.\n")
    assert (await tester.request("GET", "/photos/b")).body == b"b"
    assert "0 to restore" in await run(re.search("To resume: +atoll (.*)", output)[1])
    await run(re.search("To undo this run: atoll (.*)", output)[1] + " --yes")
    assert (await tester.request("GET", "/photos/b")).status == 404
    assert "skip     a  Versioning" in await run("bucket restore photos --to 1d", status=1)


async def test_an_init_script_runs_twice(s3, tester, tmp_path):
    statement = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::uploads/*"]}
    (tmp_path / "p.json").write_text(
        json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    )
    for line in 2 * [
        f"mc alias set s {URL} TEST-TESTER testing-secret",
        "mc --quiet mb --ignore-existing s/uploads s/assets/css --insecure",
        "mc admin user add s web web-secret",
        "mc admin policy create s uploads p.json",
        "mc admin policy attach s uploads --user web",
    ]:
        await run(line)
    assert (tmp_path / "mc/config.json").stat().st_mode & 0o077 == 0
    await run("mc admin user svcacct add s web --access-key job --secret-key job-secret")
    for client in Client(s3, "web", "web-secret"), Client(s3, "job", "job-secret"):
        assert (await client.request("PUT", "/uploads/d/k", body=b"123")).status == 200
        assert (await client.request("PUT", "/assets/k")).status == 403
    assert re.fullmatch(r"\[.*\] +0B assets/\n\[.*\] +0B uploads/\n", await run("mc ls s"))
    assert (await run("mc ls s/uploads/d")).endswith("3B k\n")
    assert (await run("mc ls -r s/uploads")).endswith("3B d/k\n")
    await run("mc admin group add s staff web")
    await run("mc admin policy set s readonly user=web")
    await run("mc admin user disable s web")
    assert (await run("mc admin user ls s")).split() == ["disabled", "web", "readonly"]
    assert "[staff]" in await run("mc admin user info s web")
    assert "ParentUser: web" in await run("mc admin user svcacct info s job")
    assert "uploads/*" in await run("mc admin policy info s uploads")
    await run("mc admin policy rm s uploads")
    assert "uploads" not in await run("mc admin policy ls s")
    await run("mc admin user rm s web")
    await run("mc admin user info s web", fails="404")


async def test_anonymous_access_keeps_other_statements(s3, tester, monkeypatch, tmp_path):
    monkeypatch.setenv("MC_HOST_s", "http://TEST-TESTER:testing-secret@s3.localhost")
    await run("mc mb s/photos")
    (tmp_path / "p.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": DENY}))
    await run("mc anonymous set-json p.json s/photos")
    for key in "pub/k", "k":
        await tester.request("PUT", f"/photos/{key}")
    for change, access, statuses in (
        ("public s/photos/pub/", "public", [200, 403, 200]),
        ("download s/photos/pub/", "download", [200, 403, 403]),
        ("none s/photos/pub/", "private", [403, 403, 403]),
        ("public s/photos", "public", [200, 200, 200]),
        ("upload s/photos", "upload", [403, 403, 200]),
        ("download s/photos/pub/", "download", [200, 403, 200]),
        ("none s/photos", "private", [403, 403, 403]),
    ):
        await run(f"mc anonymous set {change}")
        assert f"`{access}`" in await run(f"mc anonymous get {change.split()[1]}")
        requests = ("GET", "/photos/pub/k"), ("GET", "/photos/k"), ("PUT", "/photos/pub/new")
        assert [(await s3.anonymous.request(*one)).status for one in requests] == statuses
    stored = await tester.call("GetBucketPolicy", Bucket="photos")
    assert json.loads(stored["Policy"])["Statement"] == [DENY]
    await tester.call("PutBucketAcl", Bucket="photos", ACL="public-read")
    await run("mc anonymous set none s/photos", fails="still public")


async def test_mc_does_not_claim_a_protection_that_is_missing(s3, monkeypatch):
    monkeypatch.setenv("MC_HOST_s", "http://TEST-TESTER:testing-secret@s3.localhost")
    await run("mc mb s/photos")
    assert "no object lock" in await run("mc mb -p --with-lock s/photos")
    for _ in range(2):
        assert "no object lock" not in await run("mc mb -p --with-lock s/locked")
    assert [(await settings(name))["object_lock"] for name in ("photos", "locked")] == [False, True]
    await run("mc anonymous set download s/photos/pub/")
    await run("mc anonymous set none s/photos/other/")
    await run("mc anonymous set none s/photos/pub/secret/", fails="still public")


async def test_an_acl_that_allows_more_is_reported(s3, tester):
    await run("bucket create photos")
    await tester.call("PutBucketAcl", Bucket="photos", ACL="public-read")
    await run("bucket set photos --access upload", fails="through its ACL")
    assert "download" in await run("bucket set photos --access download")
    await tester.call("PutBucketAcl", Bucket="photos", ACL="public-read-write")
    assert (await s3.anonymous.request("PUT", "/photos/k")).status == 200
    assert (await settings())["access"] == "custom"
    await run("bucket set photos --access download", fails="through its ACL")
    block = {"IgnorePublicAcls": True}
    await tester.call("PutPublicAccessBlock", Bucket="photos", PublicAccessBlockConfiguration=block)
    assert (await settings())["access"] == "download"


async def test_one_of_the_prefixes_that_minios_client_merged_is_closed(s3, tester, monkeypatch):
    monkeypatch.setenv("MC_HOST_s", "http://TEST-TESTER:testing-secret@s3.localhost")
    await run("mc mb s/photos")
    listing, reading = anonymous_statements("photos", "download", "a/")
    listing["Condition"]["StringEquals"]["s3:prefix"].append("b/")
    reading["Resource"].append("arn:aws:s3:::photos/b/*")
    policy = policy_document([listing, reading]).decode()
    await tester.call("PutBucketPolicy", Bucket="photos", Policy=policy)
    await run("mc anonymous set none s/photos/a/")
    for prefix, status in ("a/", 403), ("b/", 200):
        answer = await s3.anonymous.request("GET", "/photos", query=f"prefix={prefix}")
        assert answer.status == status


def test_aliases_that_are_set_at_the_same_time_are_all_saved(tmp_path, monkeypatch):
    def read_slowly(self, read=Aliases._read):
        config = read(self)
        time.sleep(0.005)
        return config

    monkeypatch.setattr(Aliases, "_read", read_slowly)
    aliases, names = Aliases(tmp_path, {}), [f"a{number}" for number in range(8)]
    endpoint = aliases.endpoint(URL, "key", "secret")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(partial(aliases.save, endpoint=endpoint), names))
    assert [aliases.find(name) for name in names] == 8 * [endpoint]


async def test_mc_refuses_what_it_does_not_do(s3):
    await run(f"mc config host add s {URL} TEST-TESTER testing-secret")
    for line, message in {
        "mc cp a s/photos": "no 'mc cp'",
        "mc admin heal s": "no 'mc admin heal', only group, policy, user",
        "mc ls --json s": "--json",
        "mc mb photos": "no alias 'photos'",
        "mc mb s": "not the name of a bucket",
        "mc mb s/photos s/photos s/more": "already own",
        "mc ls local": "no cloud is running",
        f"mc alias set t {URL} TEST-TESTER wrong": "SignatureDoesNotMatch",
        "mc alias set t http://stopped TEST-TESTER testing-secret": "stopped",
        "mc ls t": "no alias 't'",
    }.items():
        await run(line, fails=message)
    assert "more/" in await run("mc ls s")


def test_a_syntax_error_in_the_configuration_is_located(tmp_path):
    (tmp_path / "config.json").write_text('{\n// a comment\n"aliases": {}}')
    with pytest.raises(OperatorError, match="line 2"):
        Aliases(tmp_path, {}).find("s")
