"""MinIO's IAM export: who may do what afterwards."""

import json
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest
import trio
from click.testing import CliRunner
from trio.testing import MockClock

from atoll.errors import OperatorError
from storage.importer.cli import import_group
from storage.importer.identities import import_identities
from storage.importer.minio_export import read_export
from storage.s3.iam.authorization import is_call_denied
from storage.s3.iam.parameters import Parameters
from storage.s3.iam.principals import key_sealer
from storage.s3.iam.store import DirectoryStore, KeyLimits
from tests.storage.importer.migration import ADDRESS, BUCKET, SOURCE_SECRET, Migration
from tests.storage.s3.s3_harness import Client


def policy(action: str, resource: str = "*", effect: str = "Allow", **more: Any) -> dict[str, Any]:
    resources = [f"arn:aws:s3:::{resource}"]
    statement = {"Effect": effect, "Action": [action], "Resource": resources, **more}
    return {"Version": "2012-10-17", "Statement": [statement]}


def service_account(parent: str, **more: Any) -> dict[str, Any]:
    usual = {"sessionPolicy": None, "expiration": "1970-01-01T00:00:00Z", "status": "on"}
    return {"parent": parent, "secretKey": "secret", **usual, **more}


def archive(expiration: str = "2100-01-01T00:00:00Z", **changes: Any) -> bytes:
    users = dict.fromkeys(("alice", "Alice", "bob", "carol", "TEST-TESTER"), "enabled")
    unknown = {"Condition": {"StringEquals": {"jwt:email": ["x"]}}}
    files = {
        "policies": {
            "write": policy("s3:*", f"{BUCKET}/*"),
            "read": policy("s3:GetObject"),
            "admin": policy("admin:*"),
            "odd": policy("s3:PutObject", effect="Deny", **unknown),
        },
        "users": {
            name: {"secretKey": "secret", "status": status}
            for name, status in (users | {"off": "disabled"}).items()
        },
        "groups": {"devs": {"status": "enabled", "members": ["alice", "off", "carol"]}},
        "group_mappings": {"devs": {"policy": "write"}},
        "user_mappings": {"bob": {"policy": "read,admin"}, "carol": {"policy": "odd"}},
        "svcaccts": {
            "inherits": service_account("alice"),
            "narrow": service_account("alice", sessionPolicy=policy("s3:GetObject")),
            "wide": service_account("bob", sessionPolicy=policy("s3:*")),
            "expires": service_account("alice", expiration=expiration),
            "orphan": service_account("uid=x,dc=example"),
        },
    }
    data = BytesIO()
    with ZipFile(data, "w") as zipped:
        for name, content in (files | changes).items():
            zipped.writestr(f"iam-assets/{name}.json", json.dumps(content))
    return data.getvalue()


async def start(both: Migration, data: bytes) -> list[str]:
    job = await both.job()
    export = await both.operations.iam_export(job, data)
    return await both.operations.start(job, export, owner="test:tester")


async def rights(both: Migration, key: str) -> str:
    client = Client(both.target, key, "secret")
    requests = {"r": ("GET", "/a"), "w": ("PUT", "/b"), "l": ("GET", "")}
    answers = {
        right: await client.request(method, f"/{BUCKET}{path}")
        for right, (method, path) in requests.items()
    }
    return "".join(right for right, answer in answers.items() if answer.status == 200)


async def test_keys_keep_their_rights_and_gain_none(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a")
    soon = both.target.now(remove_tzinfo=False).timestamp() + 60
    expiration = both.target.now(remove_tzinfo=False).fromtimestamp(soon).astimezone().isoformat()
    omissions = " ".join(await start(both, archive(expiration)))
    for subject in ("policy admin", "policy odd", "access key orphan", "access key TEST-TESTER"):
        assert subject in omissions
    expected = {"alice": "rwl", "inherits": "rwl", "expires": "rwl", "narrow": "r", "bob": "r"}
    expected |= {"wide": "r", "Alice": "", "off": "", "carol": "", "orphan": ""}
    assert {key: await rights(both, key) for key in expected} == expected
    await trio.sleep(61)
    assert await rights(both, "expires") == ""


async def test_a_policy_may_outgrow_minios_limit_in_the_translation(both: Migration) -> None:
    await both.create()
    await both.old.put("a")
    names = [BUCKET, *(f"{number:063}" for number in range(150))]
    many = policy("s3:*", Resource=[f"arn:aws:s3:::{name}/*" for name in names])
    await start(both, archive(policies={"write": many}))
    assert await rights(both, "alice") == "rwl"


async def test_a_repeat_adds_what_is_new_and_restores_nothing(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a")
    await start(both, archive())

    def change(directory: Any) -> None:
        del directory.users["bob"]
        directory.groups["devs"] = directory.groups["devs"]._replace(members=())

    await DirectoryStore(both.target.memory.store).change("AUTH_test", change)
    await start(
        both, archive(user_mappings={"bob": {"policy": "read"}, "Alice": {"policy": "read"}})
    )
    assert [await rights(both, key) for key in ("bob", "alice", "Alice")] == ["", "", "r"]


async def test_a_second_source_does_not_merge_with_the_identities_of_the_first(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a")
    await start(both, archive())
    data = archive(
        policies={"write": policy("s3:ListBucket"), "put": policy("s3:PutObject")},
        user_mappings={"bob": {"policy": "put"}},
        svcaccts={"other": service_account("alice")},
    )
    address = replace(ADDRESS, url="http://second")
    job = await both.operations.define("second", address, SOURCE_SECRET, "AUTH_test")
    export = await both.operations.iam_export(job, data)
    sealer = key_sealer(both.operations.cluster_secret, both.target.memory.world.random)
    await import_identities(both.target.memory.store, sealer, job, export)
    assert [await rights(both, key) for key in ("bob", "other")] == ["r", "l"]
    assert "access key bob: another user here has this id" in export.omissions
    assert any(text.startswith("the name of user 'bob'") for text in export.omissions)


async def test_a_repeat_revokes_what_the_source_has_revoked(both, autojump_clock):
    await both.create()
    await both.old.put("a")
    await start(both, archive())
    user = {"secretKey": "secret", "status": "enabled"}
    for changes, keys in (
        ({"users": {"alice": user | {"status": "disabled"}}}, ("alice", "inherits", "bob")),
        ({"users": {"alice": user | {"secretKey": "rotated"}}}, ("alice",)),
        ({"svcaccts": {"narrow": service_account("alice", status="off")}}, ("narrow", "inherits")),
        ({"groups": {"devs": {"status": "disabled", "members": ["alice"]}}}, ("alice",)),
        ({"groups": {"devs": {"status": "enabled", "members": []}}}, ("alice",)),
        ({"groups": {}, "user_mappings": {}}, ("alice", "bob")),
        ({"policies": {"read": policy("s3:GetObject", "other/*")}}, ("alice", "bob")),
    ):
        for data, has_rights in ((archive(**changes), False), (archive(), True)):
            await start(both, data)
            await trio.sleep(60)
            assert {bool(await rights(both, key)) for key in keys} == {has_rights}, changes
    narrowed = {"inherits": service_account("alice", sessionPolicy=policy("s3:GetObject"))}
    expired = {"inherits": service_account("alice", expiration="2001-01-01T00:00:00Z")}
    original = {"inherits": service_account("alice")}
    for accounts, expected in ((original, "rwl"), (narrowed, "r"), (expired, "")) * 2:
        await start(both, archive(svcaccts=accounts))
        await trio.sleep(60)
        assert await rights(both, "inherits") == expected


async def test_a_repeat_keeps_root_and_the_status_that_was_set_here(both, autojump_clock):
    await both.create()
    await both.old.put("a")
    export = read_export(archive(), ("root", "secret"))
    await both.operations.start(await both.job(), export, owner="test:tester")

    def change(directory):
        for name in ("bob", "off"):
            user = directory.users[name]
            keys = tuple(key._replace(is_active=name == "off") for key in user.keys)
            directory.users[name] = user._replace(keys=keys, inline={})

    await DirectoryStore(both.target.memory.store).change("AUTH_test", change)
    await start(both, archive())
    assert [await rights(both, key) for key in ("root", "bob", "off")] == ["rwl", "", "rwl"]


async def test_a_repeat_keeps_the_limits_that_a_key_got_here(both, autojump_clock):
    await both.create()
    await both.old.put("a")
    await start(both, archive())
    directories, limits = DirectoryStore(both.target.memory.store), policy("s3:ListBucket")
    await directories.add_key(
        "inherits", "AUTH_test", KeyLimits(json.dumps(limits)), overwrite=True
    )
    await start(both, archive())
    assert await rights(both, "inherits") == "l"


async def test_a_denial_of_service_accounts_is_imported(both, autojump_clock):
    await both.create()
    await both.old.put("a")
    unknown = {"NumericGreaterThan": {"svc:DurationSeconds": "3600"}}
    policies = {
        "alice": policy("admin:CreateServiceAccount", effect="Deny"),
        "bob": policy("admin:*ServiceAccount", effect="Deny", Condition=unknown),
        "carol": policy("admin:ServerInfo", effect="Deny"),
    }
    mappings = {name: {"policy": f"{name},read"} for name in policies}
    policies["read"] = policy("s3:GetObject")
    await start(both, archive(policies=policies, user_mappings=mappings))
    scope = {"headers": [], "scheme": "http", "client": ("127.0.0.1", 1)}
    for name, is_denied in {"alice": True, "bob": True, "carol": False}.items():
        key = await both.target.app.services.keys.find(name)
        conditions = both.target.iam.condition_keys(scope, key, Parameters(()))
        arn = f"arn:aws:iam::1:user/{name}"
        assert is_call_denied(key, "iam:CreateAccessKey", arn, conditions) == is_denied, name
        assert await rights(both, name) == "r"


@pytest.mark.parametrize("verb", ["Get", "Put", "Delete"])
def test_a_denial_of_tagging_covers_versions(verb):
    for action in (f"s3:{verb}ObjectTagging", "s3:*ObjectTagging"):
        export = read_export(archive(policies={"p": policy(action, effect="Deny")}))
        assert f"s3:{verb}ObjectVersionTagging" in export.policies["p"]


def test_a_denial_of_all_but_administration_stays_a_denial() -> None:
    statement = {"Effect": "Deny", "NotAction": ["admin:*"], "Resource": ["arn:aws:s3:::a"]}
    export = read_export(archive(policies={"p": {"Statement": [statement]}}))
    [kept] = json.loads(export.policies["p"])["Statement"]
    assert kept == {"Effect": "Deny", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::a"]}


async def test_other_buckets_that_imported_keys_could_reach_are_named(both: Migration) -> None:
    await both.create()
    await both.new.client.call("CreateBucket", Bucket="private")
    await both.start()
    assert await both.operations.other_buckets(await both.job()) == ["private"]


def test_only_the_key_that_fetched_an_export_can_be_its_root() -> None:
    assert "root" not in read_export(archive()).keys
    assert read_export(archive(), ("root", "secret")).users["root"] == ["minio-root"]
    assert read_export(archive(), ("bob", "secret")).users["bob"] == ["read"]


@pytest.mark.parametrize(
    "data",
    [b"", archive()[:-30], archive(users=[1]), archive(users={"u": {"secretKey": 5}})],
    ids=["empty", "cut", "list", "secret"],
)
def test_a_damaged_export_is_refused(data: bytes) -> None:
    with pytest.raises(OperatorError, match="the IAM export"):
        read_export(data)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--from http://key:secret@h --user u", "must not contain credentials"),
        ("--from http://h", "--from needs --user"),
        ("--from http://h --user u", "ATOLL_IMPORT_SECRET"),
        ("--region r", "--region needs --from"),
        ("--plan --verify", "cannot be combined"),
        ("--from http://h --user u --account test", "such as AUTH_test"),
    ],
)
def test_invalid_options_are_refused(tmp_path: Path, flags: str, message: str) -> None:
    arguments = ["run", "old", "--data", str(tmp_path), *flags.split()]
    error = CliRunner().invoke(import_group, arguments).exception
    assert isinstance(error, OperatorError)
    assert message in str(error)
