"""Whatever a grant covers, the authorizer allows; and ordinary policies get wide grants."""

import json
import random
from urllib.parse import quote

import pytest

from atoll.aws.sigv4 import read_credential
from storage.s3.grants.rules import Client, GrantRules
from tests.storage.s3.iam.iam_harness import iam_of, make_user, s3_of
from tests.storage.s3.s3_harness import HOST, s3_api

ARN = "arn:aws:s3:::bucket"
NAMES = ("a", "a/", "a/x", "a/y.z", "a/yyz", "ab", "b/x", "ann/x", "ann", "an/x", "a*", "é/x")
PATTERNS = (
    *("*", "*", "*", "a*", "a/*", "a/**", "a/x", "a", "a?x", "*/x", "a/*z", "a/y.*", "b/*", "é*"),
    *("${aws:username}/*", "${aws:username}", "a${*}", "${aws:useragent}/*"),
    *("${aws:referer, 'a'}*", "${aws:principaltag/home}/*", "${aws:principaltag/none, 'b'}/*"),
)
ACTIONS = ("s3:*", "s3:Get*", "s3:GetObject", "s3:GetObjectVersion", "s3:ListBucket", "s3:Put*")
CONDITIONS = (
    {"Bool": {"aws:SecureTransport": "false"}},
    {"Bool": {"aws:SecureTransport": "true"}},
    {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"StringEquals": {"aws:username": "ann"}},
    {"StringNotEquals": {"aws:username": "ann"}},
    {"StringEquals": {"aws:username": "${aws:useragent}"}},
    {"StringNotEquals": {"aws:PrincipalType": "Anonymous"}, "Null": {"aws:Referer": "true"}},
    {"StringLike": {"s3:prefix": "a*"}},
    {"Null": {"aws:UserAgent": "false"}},
    {"StringEquals": {"s3:ExistingObjectTag/t": "1"}},
    {"StringNotEquals": {"s3:ExistingObjectTag/t": "1"}},
)


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def random_policy(rng, principals=()):
    statements = []
    for _ in range(rng.randint(1, 3)):
        resources = [f"{ARN}/{one}" for one in rng.sample(PATTERNS, rng.randint(1, 2))]
        statement = {
            "Effect": rng.choice(["Allow", "Allow", "Deny"]),
            rng.choice(["Action"] * 6 + ["NotAction"]): ["s3:PutObject", *rng.sample(ACTIONS, 2)],
            rng.choice(["Resource"] * 4 + ["NotResource"]): resources + [ARN] * rng.randint(0, 1),
        }
        if rng.random() < 0.4:
            statement["Condition"] = rng.choice(CONDITIONS)
        if principals:
            statement["Principal"] = rng.choice(principals)
        statements.append(statement)
    return document(*statements)


async def grant_for(s3, client, name, is_tls=False):
    credential = read_credential(f"{client.access_key}/20270101/us-east-1/s3/aws4_request".encode())
    token, rules = getattr(client, "token", ""), GrantRules(s3.app.services)
    signed = credential if client.access_key else None
    holder = Client(signed, token, HOST.encode(), is_tls, "AUTH_test", "bucket")
    return rules.decide(holder, await rules.read_basis(holder), name)


async def check_grant(s3, rng, client, grant):
    """Send requests that the grant covers, in all circumstances that policies may look at."""
    for name in [one for one in NAMES if one.startswith(grant.prefix)]:
        s3.connection = {
            "scheme": "https" if grant.needs_tls else rng.choice(["http", "https"]),
            "client": (rng.choice(["127.0.0.1", "192.0.2.1"]), 40000),
        }
        headers = rng.choice([{}, {"user-agent": "ann"}, {"user-agent": "a", "referer": "b"}])
        query = rng.choice(["", "versionId=null"]) if grant.may_read_versions else ""
        answer = await client.request("HEAD", f"/bucket/{quote(name)}", query, headers)
        assert answer.status == 200, (name, query, headers, s3.connection)


async def random_clients(s3, rng):
    """Set random policies, and return callers of every kind."""
    owner = s3.clients["test:tester"]
    admin, stranger = iam_of(owner), iam_of(s3.clients["other:admin"])
    ann = await make_user(admin, "ann", random_policy(rng))
    await admin.call("TagUser", UserName="ann", Tags=[{"Key": "home", "Value": "a"}])
    foreign = await make_user(stranger, "ann", random_policy(rng))
    session = await admin.call("GetFederationToken", Name="fed", Policy=random_policy(rng))
    arns = [(await iam_of(one).call("GetCallerIdentity"))["Arn"] for one in (ann, foreign)]
    accounts = [arn.split(":")[4] for arn in arns]
    if rng.random() < 0.8:
        principals = ["*"] * 3 + [{"AWS": one} for one in (*arns, *accounts)]
        await owner.call("PutBucketPolicy", Bucket="bucket", Policy=random_policy(rng, principals))
    block = {"x-s3-public-block": rng.choice(["", "", "0001"])}
    await s3.memory.store.update_container("AUTH_test", "bucket", block)
    fixed = [s3.clients[name] for name in ("test:tester", "test:member", "other:admin")]
    return [ann, foreign, s3_of(s3, session["Credentials"]), s3.anonymous, *fixed]


async def fill_bucket(s3, rng):
    owner = s3.clients["test:tester"]
    await owner.call("CreateBucket", Bucket="bucket")
    for name in NAMES:
        await owner.call("PutObject", Bucket="bucket", Key=name, Tagging=f"t={rng.randint(0, 1)}")


@pytest.mark.slow
@pytest.mark.parametrize("first_seed", range(0, 600, 6))
@pytest.mark.sample(first_seed=[0])
async def test_the_authorizer_allows_whatever_a_grant_covers(first_seed):
    checked = 0
    for seed in range(first_seed, first_seed + 6):
        rng = random.Random(seed)
        async with s3_api() as s3:
            await fill_bucket(s3, rng)
            for client in await random_clients(s3, rng):
                grants = [await grant_for(s3, client, name, rng.random() < 0.5) for name in NAMES]
                for grant in {(one.prefix, one.needs_tls): one for one in grants if one}.values():
                    await check_grant(s3, rng, client, grant)
                    checked += 1
    assert checked


def allow(resource, action="s3:GetObject", **more):
    return {"Effect": "Allow", "Action": action, "Resource": ARN + resource, **more}


def deny(resource, **more):
    return {**allow(resource, "s3:*", **more), "Effect": "Deny"}


INSECURE = deny("/*", Condition=CONDITIONS[0])


@pytest.mark.parametrize(
    ("statements", "name", "expected"),
    [
        ([{**allow("", "s3:*"), "Resource": "*"}], "a/x", ("", True)),
        ([allow("/*")], "a/x", ("", False)),
        ([allow("/a/*"), allow("/*", Condition=CONDITIONS[2])], "a/x", ("a/", False)),
        ([allow("/${aws:username}/*", "s3:Get*")], "ann/x", ("ann/", True)),
        ([allow("/*"), deny("/a/secret/*")], "a/x", ("a/x", False)),
        ([allow("/*"), deny("/secret/*")], "a/x", ("a", False)),
        ([allow("/*"), deny("/*.key")], "a/x", None),
        ([allow("/a/x")], "a/x", None),
        ([allow("/*"), INSECURE], "a/x", ("", False)),
    ],
)
async def test_ordinary_policies_get_the_widest_grant(s3, tester, statements, name, expected):
    await tester.call("CreateBucket", Bucket="bucket")
    ann = await make_user(iam_of(tester), "ann", document(*statements))
    grant = await grant_for(s3, ann, name, is_tls=True)
    assert (grant and (grant.prefix, grant.may_read_versions)) == expected
    assert not grant or grant.needs_tls == (INSECURE in statements)
