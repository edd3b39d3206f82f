"""Keys and buckets from the environment, MinIO's command line, and the limits of a container."""

import os
import subprocess
import sys
from random import Random

import pytest
from click.testing import CliRunner

from atoll.errors import OperatorError, RefusedError
from atoll.roles import EXIT_ASLEEP
from atoll.up.cli import up
from atoll.up.environment import settings_in
from atoll.world import real_world
from atoll.world.cgroups import default_workers
from identity.service import provisioned_login, users
from storage.auth.keys import AccessKey, new_secret_key
from storage.auth.static_users import identity_of
from storage.auth.users_file import create_users_file, read_users_file, replace_first_key
from storage.minio import resting
from storage.minio.command import minio, server
from storage.s3.errors import S3Error
from storage.s3.iam.tokens import Origin, Session, SessionTokens
from storage.s3.provision_settings import _check_access_key
from storage.s3.provisioning import provide_buckets
from tests.identity.identity_cloud import open_cloud
from tests.storage.s3.s3_harness import USERS, Client, s3_api

ROOT = {"MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": "root secret"}
OWN = {"ATOLL_ACCESS_KEY": "root", "ATOLL_SECRET_KEY": "root secret"}


@pytest.fixture
def executed(monkeypatch, tmp_path):
    calls = []
    monkeypatch.setattr(resting, "SHARED_MEMORY", tmp_path / "no memory")
    monkeypatch.setattr(os, "execve", lambda _, *rest: calls.append(rest))
    return calls


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_variables_can_name_files(tmp_path, encoding):
    (tmp_path / "list").write_text("one, two:public\r\nthree\r\n", encoding)
    settings = settings_in({"ATOLL_BUCKETS_FILE": str(tmp_path / "list")})
    assert settings == {"provision.buckets": ["one", "two:public", "three"]}


@pytest.mark.parametrize(
    ("variables", "reason"),
    [
        ({"ATOLL_ACCESS_KEY": "root"}, "must be set together"),
        ({**OWN, "ATOLL_SECRET_KEY": "hunter2"}, "8 to 256 printable characters$"),
        ({**OWN, "ATOLL_SECRET_KEY_FILE": "/dev/null"}, "both set"),
        ({"ATOLL_SECRET_KEY_FILE": "/dev/null"}, "is empty"),
        ({"ATOLL_BUCKETS": "good,Bad"}, "'Bad' must be"),
        ({"ATOLL_BUCKETS": "good:all"}, "must be one of"),
    ],
)
def test_bad_variables_create_nothing(tmp_path, variables, reason):
    with pytest.raises(OperatorError, match=reason):
        CliRunner(env=variables).invoke(up, [f"--data={tmp_path}"], catch_exceptions=False)
    assert not list(tmp_path.iterdir())


def test_minios_data_is_left_alone(tmp_path, executed):
    (tmp_path / ".minio.sys").mkdir()
    for command, argument in ((up, f"--data={tmp_path}"), (server, str(tmp_path))):
        assert "atoll import run" in str(CliRunner(env=ROOT).invoke(command, [argument]).exception)
    assert len(list(tmp_path.iterdir())) == 1


@pytest.mark.parametrize("variables", [ROOT, OWN])
def test_minios_command_line(tmp_path, executed, variables):
    assert "no default password" in str(CliRunner().invoke(server, [str(tmp_path)]).exception)
    for name in ("photos", "lost+found"):
        (tmp_path / name).mkdir()
    runner = CliRunner(env={**variables, "MINIO_KMS_SECRET_KEY": "key"})
    result = runner.invoke(server, [str(tmp_path), "--address", ":9900"])
    assert "MINIO_KMS_SECRET_KEY has no effect" in result.stderr
    ((command, environment),) = executed
    assert "--listen=0.0.0.0:9900" in command
    assert ("--set=s3.minio_compatibility=true" in command) == (variables is ROOT)
    assert list(settings_in(environment).values()) == ["root", "root secret", ["photos"]]


def test_flags_before_the_command(tmp_path, executed):
    certs, data = tmp_path / "certs", str(tmp_path / "data")
    (certs / "CAs").mkdir(parents=True)
    (certs / ".gitkeep").touch()
    arguments = ["-S", str(certs), "--quiet", "--anonymous", "server", "--json", data]
    assert "serving HTTP" in CliRunner(env=ROOT).invoke(minio, arguments).stderr
    (certs / "public.crt").touch()
    CliRunner(env=ROOT).invoke(minio, arguments)
    CliRunner(env=ROOT).invoke(minio, ["server", data])
    plain, secure, default = (" ".join(command) for command, _ in executed)
    for setting in ('log.level="warning"', 'log.format="json"', f"{certs}/public.crt"):
        assert setting in secure
        assert setting not in default
    assert "tls" not in plain.replace(str(tmp_path), "")


@pytest.mark.parametrize("name", ["ops/root", "a+b", "root@example.com"])
async def test_unusual_root_users_can_sign(tmp_path, name):
    path, world = tmp_path / "users.toml", real_world()
    assert _check_access_key(name) is None
    create_users_file(path, world)
    replace_first_key(path, world, name, "root secret")
    user = read_users_file(path, world)["demo:admin"]
    async with s3_api() as s3:
        s3.keys.keys[name] = AccessKey(user.access_key, user.secret_key, identity_of(user))
        root = Client(s3, name, "root secret")
        assert (await root.request("GET", "/")).status == 200
        assert (await s3.anonymous.request("GET", "/", root.presign("GET", "/"))).status == 200


def test_no_generated_secret_begins_with_a_hyphen():
    secrets = [new_secret_key(bytes([first, *range(29)])) for first in range(256)]
    tokens = SessionTokens(bytes(32), Random(0))
    session = Session(Origin.ROLE, "AUTH_test", "role", "id", "title", 1, (), (), 0)
    for _ in range(300):
        access_key, secret, _ = tokens.issue(session)
        assert secret == tokens.secret(access_key)
        secrets.append(secret)
    assert not [secret for secret in secrets if secret.startswith("-")]


def test_the_key_is_written_once_and_as_it_is(tmp_path):
    path, world, secret = tmp_path / "users.toml", real_world(), "\"quoted\\' $é"
    create_users_file(path, world)
    assert [replace_first_key(path, world, "root", secret) for _ in range(2)] == [True, False]
    assert read_users_file(path, world)["demo:admin"].secret_key == secret


async def test_buckets():
    async with s3_api() as s3:
        for _ in range(2):
            await provide_buckets(s3.app.services, identity_of(USERS[0]), ["own", "web:download"])
        requests = (("GET", "/own"), ("GET", "/web"), ("PUT", "/web/key"))
        assert [(await s3.anonymous.request(*one)).status for one in requests] == [403, 200, 403]
        with pytest.raises(RefusedError, match="BucketAlreadyExists"):
            await provide_buckets(s3.app.services, identity_of(USERS[2]), ["own"])


async def test_the_loser_of_a_race_keeps_the_winners_bucket(monkeypatch):
    async with s3_api() as s3:
        root = s3.clients["test:tester"]

        async def lose(*_):
            monkeypatch.undo()
            await provide_buckets(s3.app.services, identity_of(USERS[0]), ["own"])
            raise S3Error("OperationAborted")

        monkeypatch.setattr(s3.app.services.names, "take", lose)
        assert (await root.request("PUT", "/own")).code == "OperationAborted"
        await root.call("HeadBucket", Bucket="own")


@pytest.mark.long
async def test_only_the_current_key_signs_in(tmp_path, monkeypatch):
    monkeypatch.setattr(provisioned_login, "FOR_PEOPLE", provisioned_login.FOR_MACHINES)
    keys = [
        ("root", "secret-1"),
        ("root", "secret-2"),
        ("admin", "secret-3"),
        ("a/b+c@d", "secret-4"),
    ]
    async with open_cloud(tmp_path) as cloud:
        first = "admin", cloud.passwords.admin
        for key in (*keys, ("", "")):
            await provisioned_login.provide_login(cloud.identity, *key, cloud.passwords, Random(0))
            for name, secret in (*keys, first):
                cloud.clock.ahead_s += 3600
                user = {"name": name, "password": secret, "domain": {"id": "default"}}
                answer = await cloud.log_in({"system": {"all": True}}, password={"user": user})
                is_valid = (name, secret) == key or ((name, secret) == first and key[0] != "admin")
                assert answer.status == (201 if is_valid else 401), (key, name, secret)


async def test_a_changed_password_outlasts_sleep_but_not_a_restart(tmp_path, monkeypatch):
    async def signs_in(password):
        user = {"name": "root", "password": password, "domain": {"id": "default"}}
        return (
            await cloud.log_in({"system": {"all": True}}, password={"user": user})
        ).status == 201

    monkeypatch.setattr(provisioned_login, "FOR_PEOPLE", provisioned_login.FOR_MACHINES)
    key = {"provision.access_key": "root", "provision.secret_key": "root secret"}
    async with open_cloud(tmp_path, key) as cloud:
        changed = await cloud.identity.hash_password("changed")
        await cloud.identity.write(users.update, provisioned_login.USER_ID, {}, changed)
    async with open_cloud(tmp_path, key, last_exit_code=EXIT_ASLEEP) as cloud:
        assert await signs_in("changed")
    async with open_cloud(tmp_path, key) as cloud:
        assert await signs_in("root secret")


@pytest.mark.parametrize(
    ("groups", "files", "workers"),
    [
        ("0::/", {"cpu.max": "max 100000", "memory.max": "max"}, 64),
        ("0::/a/b", {"a/cpu.max": "250000 100000", "a/b/cpu.max": "max 100000"}, 3),
        ("0::/", {"cpu.max": "800000 100000", "memory.max": 2**30}, 2),
        ("1:cpu,cpuacct:/id", {"cpu/cpu.cfs_quota_us": 400, "cpu/cpu.cfs_period_us": 100}, 4),
        ("1:cpu:/", {"cpu/cpu.cfs_quota_us": -1, "cpu/cpu.cfs_period_us": 100}, 64),
        ("4:memory:/", {"memory/memory.limit_in_bytes": 2**28}, 1),
    ],
)
def test_workers_follow_the_control_group(tmp_path, monkeypatch, groups, files, workers):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(64))
    files = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {**files, "proc/self/cgroup": groups}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert default_workers(tmp_path) == workers


async def test_a_restart_applies_changed_access_but_keeps_the_owners_changes():
    async with s3_api() as s3:
        root = s3.clients["test:tester"]

        async def start(bucket):
            await provide_buckets(s3.app.services, identity_of(USERS[0]), [bucket, "web"])
            requests = (("GET", "/web"), ("PUT", "/web/key"))
            return [(await s3.anonymous.request(*one)).status for one in requests]

        assert await start("web:public") == [200, 200]
        assert await start("web:download") == [200, 403]
        assert await start("web:private") == [403, 403]
        assert await start("web:upload") == [403, 200]
        assert await start("web") == [403, 403]
        assert await start("web:download") == [200, 403]
        own = (await root.call("GetBucketPolicy", Bucket="web"))["Policy"]
        await root.call("DeleteBucketPolicy", Bucket="web")
        assert await start("web:download") == [403, 403]
        await root.call("PutBucketPolicy", Bucket="web", Policy=own.replace("web/*", "web/a*"))
        assert await start("web:public") == await start("web") == [200, 403]


def test_programs_do_not_inherit_the_secret(tmp_path, executed, monkeypatch):
    inherited = []
    monkeypatch.setattr(
        "atoll.up.start.start", lambda *_, **__: inherited.extend(os.environ.values())
    )
    CliRunner(env=ROOT).invoke(server, [str(tmp_path)])
    CliRunner(env=executed[0][1]).invoke(up, [f"--data={tmp_path}"], catch_exceptions=False)
    assert ("root" in inherited, "root secret" in inherited) == (True, False)


@pytest.mark.process
def test_the_plugin_leaves_a_projects_own_modules_alone(tmp_path):
    (tmp_path / "storage").mkdir()
    for name in ("__init__.py", "traffic.py"):
        (tmp_path / "storage" / name).write_text("OWN = True")
    program = "import atoll.testing; from storage.traffic import OWN"
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=60)
