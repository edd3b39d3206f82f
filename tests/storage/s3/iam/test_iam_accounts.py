"""Accounts in ARNs: their ids are shown; their names, which stood there before, still work."""

from __future__ import annotations

import pytest

from storage.s3.iam.store import DirectoryStore
from tests.storage.s3.iam.iam_harness import Iam, IamFault, iam_of, make_user, policy, trust
from tests.storage.s3.s3_harness import S3

NAME, ID = "test", "507644363272"


@pytest.mark.parametrize(("given", "asked"), [(NAME, ID), (ID, NAME)])
async def test_a_policy_is_the_same_by_id_and_name(admin: Iam, given: str, asked: str) -> None:
    alice = await make_user(admin, "alice")
    text = policy("Allow", "s3:ListAllMyBuckets")
    await admin.call("CreatePolicy", PolicyName="own", PolicyDocument=text)
    user = {"UserName": "alice"}
    await admin.call("AttachUserPolicy", **user, PolicyArn=f"arn:aws:iam::{given}:policy/own")
    await alice.call("ListBuckets")
    shown = await admin.call("ListAttachedUserPolicies", **user)
    assert shown["AttachedPolicies"][0]["PolicyArn"] == f"arn:aws:iam::{ID}:policy/own"
    own = {"PolicyArn": f"arn:aws:iam::{asked}:policy/own"}
    assert (await admin.call("GetPolicy", **own))["Policy"]["AttachmentCount"] == 1
    assert (await admin.call("ListEntitiesForPolicy", **own))["PolicyUsers"]
    await admin.call("DetachUserPolicy", **user, **own)
    assert not (await admin.call("ListAttachedUserPolicies", **user))["AttachedPolicies"]


async def test_what_is_kept_has_names(s3: S3, admin: Iam) -> None:
    """Older workers, which run while a cluster is upgraded, find attached policies by them."""
    await admin.call("CreateGroup", GroupName="cats")
    made = await admin.call("CreatePolicy", PolicyName="own", PolicyDocument=policy("Deny", "s3:*"))
    await admin.call("AttachGroupPolicy", GroupName="cats", PolicyArn=made["Policy"]["Arn"])
    directory = (await DirectoryStore(s3.memory.store).get("AUTH_test")).directory
    assert directory.groups["cats"].attached == ("arn:aws:iam::test:policy/own",)


@pytest.mark.parametrize("account", [NAME, ID])
async def test_rights_on_users_and_roles(admin: Iam, account: str) -> None:
    own = f"arn:aws:iam::{account}:user/${{aws:username}}"
    role = f"arn:aws:iam::{account}:role/reader"
    text = policy("Allow", ["iam:GetUser", "sts:AssumeRole"], [own, role])
    alice = iam_of(await make_user(admin, "alice", text))
    assert (await alice.call("GetUser"))["User"]["Arn"] == f"arn:aws:iam::{ID}:user/alice"
    with pytest.raises(IamFault, match="AccessDenied"):
        await alice.call("GetUser", UserName="tester")
    await admin.call(
        "CreateRole", RoleName="reader", AssumeRolePolicyDocument=trust({"AWS": account})
    )
    for asked in (NAME, ID):
        arn = f"arn:aws:iam::{asked}:role/reader"
        answer = await alice.call("AssumeRole", RoleArn=arn, RoleSessionName="tea")
        assert answer["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::{ID}:assumed-role/reader/tea"
