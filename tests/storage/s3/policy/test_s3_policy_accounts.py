"""Accounts in policies: by their ids, and by their names, as before there were ids."""

from __future__ import annotations

from typing import Any

import pytest

from storage.auth.account_ids import account_id
from storage.s3.policy import Verdict, account_text
from tests.storage.s3.policy.policy_samples import (
    ANN,
    BOB,
    BOBS_MAN,
    BUCKET_ARN,
    bucket_policy,
    judge,
    statement,
)

BOBS_ID = "629491387625"


def test_ids() -> None:
    """They stand in policies that are kept, so they never change."""
    assert account_id("bob") == BOBS_ID
    assert account_id(BOBS_ID) == BOBS_ID
    assert all(len(account_id(str(one))) == 12 for one in range(1000))


@pytest.mark.parametrize("bob", ["bob", BOBS_ID])
@pytest.mark.parametrize(
    ("operator", "key", "value"),
    [
        ("StringEquals", "aws:PrincipalAccount", "{}"),
        ("ArnLike", "aws:PrincipalArn", "arn:aws:iam::{}:user/*"),
        ("StringLike", "aws:PrincipalArn", "arn:aws:iam::{}:user/*"),
        ("StringNotEquals", "aws:PrincipalAccount", "{}"),
        ("ArnNotLike", "aws:PrincipalArn", "arn:aws:iam::{}:*"),
    ],
)
def test_conditions(bob: str, operator: str, key: str, value: str) -> None:
    policy = bucket_policy(statement(Condition={operator: {key: value.format(bob)}}))
    for caller in (ANN, BOB, BOBS_MAN):
        keys: dict[str, Any] = {
            "aws__principalaccount": caller.account,
            "aws__principalarn": caller.arn,
        }
        is_meant = (caller is ANN) is ("Not" in operator)
        found = judge(policy, caller, **keys)
        assert found is (Verdict.ALLOWED if is_meant else Verdict.SILENT)


def test_variables_and_wildcards_of_before() -> None:
    """A name may be all that a pattern has of an account, or what it puts into a resource."""
    homes = bucket_policy(statement(Resource=f"{BUCKET_ARN}/${{aws:PrincipalAccount}}/*"))
    for home, verdict in (("bob", 2), (BOBS_ID, 2), ("ann", 0)):
        resource = f"{BUCKET_ARN}/{home}/cat.jpg"
        assert judge(homes, resource=resource, aws__principalaccount=BOB.account) == verdict
    some = bucket_policy(statement(Condition={"StringLike": {"aws:PrincipalAccount": "b?b"}}))
    assert judge(some, aws__principalaccount=account_text("bob")) is Verdict.ALLOWED
    assert judge(some, aws__principalaccount=account_text("ann")) is Verdict.SILENT
