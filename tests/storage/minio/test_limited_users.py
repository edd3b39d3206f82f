"""With `s3.minio_compatibility`, limited users list their buckets, and policies are as MinIO's."""

import json
from unittest.mock import Mock

import pytest

from atoll.features import FixedFeatures
from storage.access_review.actions import AccessReview
from storage.model.features import LARGE_POLICIES
from storage.s3.iam.builtin import POLICIES
from storage.s3.iam.operations import OPERATIONS
from storage.s3.policy import Kind, PolicyError, parse_new_policy, parse_policy
from storage.s3.policy.actions import ALL_ACTIONS
from storage.s3.policy.minio_dialect import translate_policy
from storage.s3.settings import S3Settings
from tests.storage.s3.iam.iam_harness import IamFault, iam_of, make_user, policy, trust
from tests.storage.s3.s3_harness import ApiError, s3_api

ARN = "arn:aws:s3:::"


@pytest.fixture(params=[True, False])
def is_on(request):
    return request.param


@pytest.fixture
async def root(is_on):
    async with s3_api(S3Settings(minio_compatibility=is_on)) as s3:
        yield s3.clients["test:tester"]


async def error_of(call):
    """Return the code of a call's error; None if it succeeds."""
    try:
        await call
    except (ApiError, IamFault) as error:
        return error.code
    return None


async def test_a_limited_user_lists_their_own_buckets(root, is_on):
    for name in ("denied", "home", "located", "other", "own-1", "own-2"):
        await root.call("CreateBucket", Bucket=name)
    public = policy("Allow", "s3:ListBucket", f"{ARN}other", Principal="*")
    await root.call("PutBucketPolicy", Bucket="other", Policy=public)
    top = {"StringEquals": {"s3:prefix": "", "s3:delimiter": "/"}}
    user = await make_user(
        iam_of(root),
        "web",
        policy("Allow", "s3:ListBucket", [f"{ARN}own-*", f"{ARN}denied"]),
        policy("Allow", "s3:ListBucket", f"{ARN}home", Condition=top),
        policy("Allow", "s3:GetBucketLocation", f"{ARN}located"),
        policy("Deny", "s3:*", f"{ARN}denied"),
    )
    for nobody in (await make_user(iam_of(root), "idle"), root._s3.anonymous):
        assert await error_of(nobody.call("ListBuckets")) == "AccessDenied"
    if not is_on:
        assert await error_of(user.call("ListBuckets")) == "AccessDenied"
        return
    first = await user.call("ListBuckets", MaxBuckets=3)
    rest = await user.call("ListBuckets", ContinuationToken=first["ContinuationToken"])
    names = [[bucket["Name"] for bucket in page["Buckets"]] for page in (first, rest)]
    assert names == [["home", "located", "own-1"], ["own-2"]]
    assert not (await user.call("ListBuckets", Prefix="other"))["Buckets"]


async def test_a_reader_learns_that_an_object_is_missing(root, is_on):
    await root.call("CreateBucket", Bucket="photos")
    user = await make_user(iam_of(root), "web", policy("Allow", "s3:GetObject", f"{ARN}photos/a*"))
    for method in ("GET", "HEAD"):
        assert (await user.request(method, "/photos/a")).status == (404 if is_on else 403)
        assert (await user.request(method, "/photos/b")).status == 403


async def test_a_policy_for_150_buckets(root, is_on):
    names = [f"{number:063}" for number in range(150)]
    text = policy("Allow", "s3:*", [f"{ARN}{name}{end}" for name in names for end in ("", "/*")])
    iam, store = iam_of(root), root._s3.memory.store
    store.features = FixedFeatures([LARGE_POLICIES])
    refusal = await error_of(iam.call("CreatePolicy", PolicyName="many", PolicyDocument=text))
    assert refusal == ("ServiceUnavailable" if is_on else "LimitExceeded")
    if is_on:
        store.features = FixedFeatures()
        created = await iam.call("CreatePolicy", PolicyName="many", PolicyDocument=text)
        user = await make_user(iam, "web")
        await iam.call("AttachUserPolicy", UserName="web", PolicyArn=created["Policy"]["Arn"])
        assert (await user.request("PUT", f"/{names[-1]}")).status == 200
        assert (await user.request("PUT", "/other")).status == 403


async def test_a_misspelled_action_is_refused_in_each_kind_of_policy(root, is_on):
    iam, text = iam_of(root), policy("Deny", "s3:DeleteObjet")
    await iam.call("CreateUser", UserName="web")
    await iam.call("CreateGroup", GroupName="web")
    role = await iam.call("CreateRole", RoleName="r", AssumeRolePolicyDocument=trust({"AWS": "*"}))
    named = {"PolicyName": "p", "PolicyDocument": text}
    for action, parameters in {
        "CreatePolicy": named,
        "PutUserPolicy": {"UserName": "web", **named},
        "PutGroupPolicy": {"GroupName": "web", **named},
        "PutRolePolicy": {"RoleName": "r", **named},
        "AssumeRole": {"RoleArn": role["Role"]["Arn"], "RoleSessionName": "ci", "Policy": text},
        "GetFederationToken": {"Name": "ci", "Policy": text},
    }.items():
        error = await error_of(iam.call(action, **parameters))
        assert error == ("MalformedPolicyDocument" if is_on else None), action
    await root.call("CreateBucket", Bucket="photos")
    for action, is_valid in (("s3:DeleteBuckett", False), ("s3:ForceDeleteBucket", is_on)):
        text = policy("Deny", action, f"{ARN}photos", Principal="*")
        error = await error_of(root.call("PutBucketPolicy", Bucket="photos", Policy=text))
        assert error == (None if is_valid else "MalformedPolicy")


@pytest.mark.parametrize("element", ["Action", "NotAction"])
@pytest.mark.parametrize(
    "action",
    [
        *("s3:GetObjet", "s3:Gett*", "GetObject", "s3:", "admin:CreateUsr", "iam:CreateUsr"),
        *(" s3:GetObject", "s3 :GetObject", "aws:s3:GetObject"),
    ],
)
def test_a_misspelled_action_opens_only_if_it_is_stored(element, action):
    document = {
        "Statement": [{"Effect": "Deny", element: ["s3:PutObject", action], "Resource": "*"}]
    }
    assert parse_policy(json.dumps(document), Kind.IDENTITY).statements
    with pytest.raises(PolicyError, match="invalid action"):
        parse_new_policy(json.dumps(document), Kind.IDENTITY, is_like_minio=True)
    with pytest.raises(PolicyError, match="invalid action"):
        translate_policy(document)


@pytest.mark.parametrize(
    ("fields", "mistake"),
    [
        ({"NotAction": "s4:DeleteObject", "Resource": "*"}, "s4:DeleteObject"),
        ({"Action": "admin:*", "Conditon": {"Bool": {"aws:SecureTransport": "true"}}}, "Conditon"),
    ],
)
def test_the_translation_drops_no_misspelled_restriction(fields, mistake):
    with pytest.raises(PolicyError, match=mistake):
        translate_policy({"Statement": [{"Effect": "Allow", **fields}]})


def test_minios_dialect_distinguishes_case():
    """Otherwise this denial would lack the action for versions, which its translation adds."""
    with pytest.raises(PolicyError, match="invalid action"):
        translate_policy(json.loads(policy("Deny", "s3:deleteobject")))


def test_valid_actions_are_accepted():
    minios = ["*", "admin:*", "admin:Heal", "kms:Status", "s3:PutBucketCors", "s3:HeadBucket"]
    iam = [*OPERATIONS, *AccessReview.handlers(Mock())]
    own = [*ALL_ACTIONS, *(f"iam:{name}" for name in iam), "sts:AssumeRole"]
    translated = translate_policy(json.loads(policy("Deny", [*minios, *ALL_ACTIONS])))
    others = policy("Allow", [*own, "S3:getobject", "s3:CreateAccessPoint", "logs:PutLogEvents"])
    for text in (translated, others, *(one.text for one in POLICIES.values())):
        assert parse_new_policy(text, Kind.IDENTITY, is_like_minio=True).statements
