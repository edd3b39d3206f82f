"""What AWS refuses because of a session's kind, a reused name, a shared issuer or a KMS key."""

import json
import zlib
from base64 import b64decode, b64encode
from urllib.parse import unquote

import msgpack
import pytest

from atoll.aws.regions import Region
from storage.auth.account_ids import account_id
from storage.model.errors import UnavailableError
from storage.s3.iam.store import DirectoryStore
from storage.s3.iam.tokens import Origin, Session, SessionTokens
from storage.services.iam import Iam
from tests.storage.s3.encryption.s3_encryption import KMS
from tests.storage.s3.iam.iam_harness import IamFault, iam_of, make_user, policy, s3_of, trust
from tests.storage.s3.s3_harness import ApiError

ACCOUNT = account_id("test")
IAM = f"arn:aws:iam::{ACCOUNT}"
EVERYTHING = policy("Allow", "*")
OK, DENIED = "OK", "AccessDenied"


async def outcome(client, operation, **parameters):
    try:
        await client.call(operation, **parameters)
    except (IamFault, ApiError) as fault:
        return fault.code
    return OK


async def create_role(iam, name, principal):
    """Return the parameters of AssumeRole for a new role that may do everything."""
    role = await iam.call("CreateRole", RoleName=name, AssumeRolePolicyDocument=trust(principal))
    await iam.call("PutRolePolicy", RoleName=name, PolicyName="p", PolicyDocument=EVERYTHING)
    return {"RoleArn": role["Role"]["Arn"], "RoleSessionName": "job"}


async def session(iam, operation, **parameters):
    return s3_of(iam.s3, (await iam.call(operation, **parameters))["Credentials"])


async def bucket_for(owner, name, effect, arn):
    await owner.call("CreateBucket", Bucket=name)
    text = policy(effect, "s3:ListBucket", f"arn:aws:s3:::{name}", Principal={"AWS": [arn]})
    await owner.call("PutBucketPolicy", Bucket=name, Policy=text)


@pytest.mark.parametrize("is_root", [True, False])
async def test_what_each_kind_of_session_may_call(admin, is_root):
    user = admin if is_root else iam_of(await make_user(admin, "ann", EVERYTHING))
    await admin.call("CreateUser", UserName="bob")
    calls = {
        "AssumeRole": await create_role(admin, "r", {"AWS": ACCOUNT}),
        "GetSessionToken": {},
        "GetFederationToken": {"Name": "guest", "Policy": EVERYTHING},
        "GetCallerIdentity": {},
        "CreateAccessKey": {"UserName": "bob"},
        "ListUsers": {},
    }
    for kind, expected in (
        ("GetFederationToken", {"GetCallerIdentity"}),
        ("GetSessionToken", {"GetCallerIdentity", "AssumeRole"}),
        ("AssumeRole", {"GetCallerIdentity", "AssumeRole", "CreateAccessKey", "ListUsers"}),
    ):
        client = iam_of(await session(user, kind, **calls[kind]))
        assert {it for it in calls if await outcome(client, it, **calls[it]) == OK} == expected


async def test_a_federated_user_has_no_user_name_and_keeps_its_issuers_denials(admin, tester):
    homes = policy("Allow", "s3:*", ["arn:aws:s3:::${aws:username}", "arn:aws:s3:::closed"])
    ann = await make_user(admin, "ann", homes, policy("Allow", "sts:*"))
    await tester.call("CreateBucket", Bucket="bob")
    await bucket_for(tester, "closed", "Deny", f"{IAM}:user/ann")
    guest = await session(iam_of(ann), "GetFederationToken", Name="bob", Policy=EVERYTHING)
    for bucket in ("bob", "closed"):
        assert await outcome(guest, "ListObjects", Bucket=bucket) == DENIED


async def test_the_decoder_of_0_3_0_skips_a_tokens_context(s3):
    tokens = SessionTokens(bytes(32), s3.memory.world.random)
    original = Session(Origin.USER, "a", "n", "i", "", 9, context={"aws:calledvia": ("x",)})
    key, _, token = tokens.issue(original)
    assert tokens.read(key, token) == original
    version, sealed = b64decode(token)[0], b64decode(token)[1:]
    fields = msgpack.unpackb(zlib.decompress(tokens._sealer.open(sealed, key.encode())))
    assert (version, fields) == (2, ["user", "a", "n", "i", "", 9, [], [], 0])


@pytest.mark.parametrize(("title", "is_forwarded"), [("job", True), ("AWSCloudFormation", False)])
async def test_grants_are_exchanged_with_0_3_0(s3, admin, title, is_forwarded):
    await create_role(admin, "r", {"AWS": ACCOUNT})
    role_id = (await admin.call("GetRole", RoleName="r"))["Role"]["RoleId"]
    stored = [1, "role", "AUTH_test", "r", role_id, title, 0, [], [], 0]
    iam = Iam(s3.memory.store, {}, s3.keys, bytes(range(32)), Region(), s3.memory.world)
    issued = iam.credentials(json.dumps(stored), 60, "cloudformation.amazonaws.com")
    principal = (
        await iam.find_signatory(issued.access_key, issued.token, {"headers": ()})
    ).principal
    assert ("aws:calledvia" in principal.key.context) is is_forwarded
    written = json.loads(principal.grant)
    assert (len(written), written[1:6]) == (len(stored), stored[1:6])


@pytest.mark.parametrize("owner", ["test:tester", "other:admin"])
@pytest.mark.parametrize("is_renamed", [False, True])
async def test_a_new_user_inherits_nothing_from_a_former_one(s3, admin, owner, is_renamed):
    rights = [EVERYTHING] if owner == "other:admin" else []
    owner, ann = s3.clients[owner], await make_user(admin, "ann", *rights)
    user_id = (await admin.call("GetUser", UserName="ann"))["User"]["UserId"]
    role = await create_role(iam_of(owner), "r", {"AWS": f"{IAM}:user/ann"})
    await bucket_for(owner, "shared", "Allow", "arn:aws:iam::test:user/ann")

    async def reach(user):
        listing = await outcome(user, "ListObjects", Bucket="shared")
        return {listing, await outcome(iam_of(user), "AssumeRole", **role)}

    assert await outcome(admin, "DeleteUser", UserName="ann") == "DeleteConflict"
    assert "user/ann" in (await owner.call("GetBucketPolicy", Bucket="shared"))["Policy"]
    assert await reach(ann) == {OK}
    if is_renamed:
        await admin.call("UpdateUser", UserName="ann", NewUserName="anne")
        assert await reach(ann) == {OK}
    else:
        await admin.call("DeleteAccessKey", UserName="ann", AccessKeyId=ann.access_key)
        await outcome(admin, "DeleteUserPolicy", UserName="ann", PolicyName="p0")
        await admin.call("DeleteUser", UserName="ann")
    successor = await make_user(admin, "ann", *rights)
    assert await reach(successor) == {DENIED}
    view = (await iam_of(owner).call("GetRole", RoleName="r"))["Role"]
    expected = trust({"AWS": f"{IAM}:user/anne" if is_renamed else user_id})
    assert json.loads(unquote(view["AssumeRolePolicyDocument"])) == json.loads(expected)
    again = trust({"AWS": f"{IAM}:user/ann"})
    await iam_of(owner).call("UpdateAssumeRolePolicy", RoleName="r", PolicyDocument=again)
    assert await outcome(iam_of(successor), "AssumeRole", **role) == OK


@pytest.mark.parametrize("arn", [f"{IAM}:role/r", f"arn:aws:sts::{ACCOUNT}:assumed-role/r/job"])
async def test_a_new_role_inherits_only_denials(s3, admin, tester, stranger, arn):
    role = await create_role(admin, "r", {"AWS": ACCOUNT})
    foreign = await create_role(stranger, "next", {"AWS": arn})
    await bucket_for(s3.clients["other:admin"], "shared", "Allow", arn)
    await bucket_for(tester, "closed", "Deny", arn)
    for expected in (OK, DENIED):
        client = await session(admin, "AssumeRole", **role)
        assert await outcome(client, "ListObjects", Bucket="shared") == expected
        assert await outcome(iam_of(client), "AssumeRole", **foreign) == expected
        assert await outcome(client, "ListObjects", Bucket="closed") == DENIED
        await admin.call("DeleteRolePolicy", RoleName="r", PolicyName="p")
        await admin.call("DeleteRole", RoleName="r")
        await create_role(admin, "r", {"AWS": ACCOUNT})


async def test_a_denial_follows_a_user_through_a_rename_that_fails_once(admin, tester, monkeypatch):
    ann = await make_user(admin, "ann", EVERYTHING)
    await bucket_for(tester, "closed", "Deny", f"{IAM}:user/ann")

    async def fail(*_):
        raise UnavailableError("no majority")

    monkeypatch.setattr(DirectoryStore, "change", fail)
    for expected in ("ServiceUnavailable", OK):
        assert await outcome(admin, "UpdateUser", UserName="ann", NewPath="/x/") == expected
        assert await outcome(ann, "ListObjects", Bucket="closed") == DENIED
        monkeypatch.undo()


async def test_a_user_stays_while_a_bucket_that_may_name_it_is_unavailable(
    s3, admin, tester, monkeypatch
):
    await admin.call("CreateUser", UserName="ann")
    await bucket_for(tester, "shared", "Allow", f"{IAM}:user/ann")
    find = s3.memory.store.container

    async def container(account, name):
        if name == "shared":
            raise UnavailableError("no majority")
        return await find(account, name)

    monkeypatch.setattr(s3.memory.store, "container", container)
    assert await outcome(admin, "DeleteUser", UserName="ann") == "ServiceUnavailable"
    monkeypatch.undo()
    await admin.call("DeleteUser", UserName="ann")
    assert await outcome(await make_user(admin, "ann"), "ListObjects", Bucket="shared") == DENIED


async def test_iam_authorizes_what_a_request_really_touches(admin):
    await admin.call("CreatePolicy", PolicyName="all", PolicyDocument=EVERYTHING)
    boss = await make_user(admin, "boss")
    ann = await make_user(
        admin,
        "ann",
        EVERYTHING,
        policy("Deny", "iam:Tag*"),
        policy("Deny", "iam:*", [f"{IAM}:*/admins/*", f"{IAM}:user/boss"]),
        policy("Deny", "iam:*", Condition={"ArnEquals": {"iam:PolicyARN": f"{IAM}:policy/all"}}),
    )
    await admin.call("CreateGroup", GroupName="g")
    calls = {
        "AttachUserPolicy": {"UserName": "ann", "PolicyArn": "arn:aws:iam::test:policy/all"},
        "CreateUser": {"UserName": "bob", "Tags": [{"Key": "team", "Value": "red"}]},
        "GetAccessKeyLastUsed": {"AccessKeyId": boss.access_key},
        "UpdateGroup": {"GroupName": "g", "NewPath": "/admins/"},
        "UpdateUser": {"UserName": "ann", "NewPath": "/admins/"},
    }
    assert [it for it in calls if await outcome(iam_of(ann), it, **calls[it]) != DENIED] == []


GITHUB = "token.actions.githubusercontent.com"


@pytest.mark.parametrize(
    ("issuer", "operator", "claim", "value", "is_accepted"),
    [
        (GITHUB, "StringEquals", "aud", "sts.amazonaws.com", False),
        (GITHUB, "StringLike", "sub", "*", False),
        (GITHUB, "StringLike", "sub", "repo*", False),
        (GITHUB, "StringLike", "sub", ["repo:acme/*", "repo:*:ref:refs/heads/main"], False),
        (GITHUB, "StringNotEquals", "sub", "repo:acme/web:pull_request", False),
        (GITHUB, "Null", "sub", "false", False),
        ("gitlab.com", "StringEquals", "ref", "main", False),
        (GITHUB, "StringLike", "sub", "repo:acme/*", True),
        (GITHUB, "StringEquals", "repository_owner_id", "42", True),
        ("oidc.vercel.com", "StringEquals", "aud", "https://vercel.com/acme", True),
        ("gitlab.example.com", "StringEquals", "ref", "main", True),
    ],
)
async def test_trust_in_a_shared_issuer_names_a_tenant(
    admin, issuer, operator, claim, value, is_accepted
):
    text = trust(
        {"Federated": f"{IAM}:oidc-provider/{issuer}"},
        Action="sts:AssumeRoleWithWebIdentity",
        Condition={operator: {f"{issuer}:{claim}": value}},
    )
    await create_role(admin, "old", {"AWS": ACCOUNT})
    assert {
        await outcome(admin, "CreateRole", RoleName="new", AssumeRolePolicyDocument=text),
        await outcome(admin, "UpdateAssumeRolePolicy", RoleName="old", PolicyDocument=text),
    } == {OK if is_accepted else "MalformedPolicyDocument"}


KEY = f"arn:aws:kms:us-east-1:{ACCOUNT}:key/testkey-1"
DECRYPTING = {"get", "attributes", "checksum", "copy out", "part", "part out", "complete"}
ENCRYPTING = {"put", "put by default", "copy in", "begin", "part"}


def deny_decrypt(operator, key, value):
    return policy("Deny", "kms:Decrypt", Condition={operator: {key: value}})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (policy("Deny", "kms:Decrypt"), DECRYPTING),
        (policy("Deny", "kms:GenerateDataKey*", KEY), ENCRYPTING),
        (policy("Deny", "kms:*", "arn:aws:kms:::alias/testkey-1"), DECRYPTING | ENCRYPTING),
        (policy("Deny", "kms:*", KEY).replace("Resource", "NotResource"), set()),
        (deny_decrypt("StringNotEquals", "kms:ViaService", "s3.us-east-1.amazonaws.com"), set()),
        (deny_decrypt("StringLike", "kms:EncryptionContext:aws:s3:arn", "*:box/*"), DECRYPTING),
        (
            deny_decrypt("StringEquals", "kms:EncryptionContext:team", "red"),
            {"copy out", "part out"},
        ),
        (deny_decrypt("StringEquals", "kms:KeyOrigin", "EXTERNAL"), DECRYPTING),
    ],
)
async def test_a_denial_of_kms_applies_to_every_use_of_the_key(admin, tester, text, expected):
    sealed, plain = {"Bucket": "box", "Key": "sealed"}, {"Bucket": "box", "Key": "plain"}
    kms = KMS | {"SSEKMSEncryptionContext": b64encode(b'{"team": "red"}').decode()}
    for bucket in ("box", "vault"):
        await tester.call("CreateBucket", Bucket=bucket)
    default = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "alias/testkey-1"}
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": default}]}
    await tester.call(
        "PutBucketEncryption", Bucket="vault", ServerSideEncryptionConfiguration=rules
    )

    async def store(target, **encryption):
        await tester.call("PutObject", **target, Body=b"x", **encryption)
        upload = await tester.call("CreateMultipartUpload", **target, **encryption)
        return target | {"UploadId": upload["UploadId"]}

    upload, plain_upload = await store(sealed, **KMS), await store(plain)
    part = await tester.call("UploadPart", **upload, PartNumber=1, Body=b"x")
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    source = {"CopySource": "box/sealed"}
    calls = {
        "get": ("GetObject", sealed),
        "get plain": ("GetObject", plain),
        "head": ("HeadObject", sealed),
        "checksum": ("HeadObject", sealed | {"ChecksumMode": "ENABLED"}),
        "attributes": ("GetObjectAttributes", sealed | {"ObjectAttributes": ["ETag"]}),
        "put": ("PutObject", sealed | kms),
        "put by default": ("PutObject", {"Bucket": "vault", "Key": "a"}),
        "copy in": ("CopyObject", sealed | kms | {"CopySource": "box/plain"}),
        "copy out": ("CopyObject", plain | source),
        "begin": ("CreateMultipartUpload", sealed | kms),
        "part": ("UploadPart", upload | {"PartNumber": 2, "Body": b"y"}),
        "part out": ("UploadPartCopy", plain_upload | source | {"PartNumber": 1}),
        "complete": ("CompleteMultipartUpload", upload | {"MultipartUpload": parts}),
    }
    ann = await make_user(admin, "ann", policy("Allow", "s3:*"), text)
    results = {name: await outcome(ann, call, **params) for name, (call, params) in calls.items()}
    assert set(results.values()) <= {OK, DENIED, "403"}
    assert {name for name in results if results[name] != OK} == expected
