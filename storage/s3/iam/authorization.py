"""Decides whether a caller may call an operation or assume a role, without I/O.

It uses the decision in `storage.s3.access.decision`, with a role's trust policy instead of a
bucket's policy.
"""

from __future__ import annotations

from storage.auth.keys import AccessKey
from storage.s3.access.decision import Facts, PublicBlock, caller_of, is_allowed
from storage.s3.access.gate import rights_of
from storage.s3.iam.condition_keys import ConditionKeys
from storage.s3.policy import Caller, Kind, Policy, Question, Verdict, parse_policy


def caller_of_key(key: AccessKey) -> Caller:
    """Return the owner of a key in the form that policies use."""
    return caller_of(key.identity, key.role_arn, key.arn)


def may_call(key: AccessKey, action: str, resource: str, keys: ConditionKeys) -> bool:
    """Tell whether a caller may call an operation on their own account.

    Args:
        key: the caller's key.
        action: the operation's action, such as "iam:CreateUser".
        resource: ARN.
        keys: the request's condition keys.
    """
    caller = caller_of_key(key)
    question = Question(caller, action, resource, keys)
    return is_allowed(_facts(key, question, caller.account, None))


def may_assume(
    key: AccessKey, account: str, role_arn: str, trust: str, keys: ConditionKeys
) -> bool:
    """Tell whether a caller may assume a role. Its trust policy must always allow it.

    Args:
        key: the caller's key.
        account: id of the role's account.
        trust: its trust policy.
        keys: the request's condition keys.
    """
    question = Question(caller_of_key(key), "sts:AssumeRole", role_arn, keys)
    policy = parse_policy(trust, Kind.TRUST)
    if policy.judge(question) not in (Verdict.ALLOWED, Verdict.DELEGATED):
        return False
    return is_allowed(_facts(key, question, account, policy))


def _facts(key: AccessKey, question: Question, account: str, policy: Policy | None) -> Facts:
    return Facts(question, rights_of(key), account, policy, None, "", PublicBlock())
