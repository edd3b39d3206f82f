"""Decides whether a caller may call an operation or assume a role, without I/O.

It uses the decision in `storage.s3.access.decision`, with a role's trust policy instead of a
bucket's policy.
"""

from __future__ import annotations

from storage.auth.keys import AccessKey
from storage.s3.access.decision import Facts, PublicBlock, caller_of, is_allowed, is_denied
from storage.s3.access.gate import rights_of
from storage.s3.iam.condition_keys import ConditionKeys
from storage.s3.iam.errors import IamError
from storage.s3.iam.tokens import ISSUER
from storage.s3.policy import Caller, Kind, Policy, Question, Verdict, parse_policy


def caller_of_key(key: AccessKey) -> Caller:
    """Return the owner of a key in the form that policies use."""
    return caller_of(key.identity, key.role_arn, key.arn, key.id)


def check_session(key: AccessKey, service: str, action: str) -> None:
    """Raise IamError if no policy can allow an operation to this kind of session.

    Source: "Compare AWS STS credentials" (IAM user guide). A user's own session could call IAM
    after a second factor, which does not exist here.
    """
    if caller_of_key(key).issuer_arn and (service, action) != ("sts", "GetCallerIdentity"):
        issuer = "GetFederationToken"
    elif service == "iam" and "GetSessionToken" in key.context.get(ISSUER, ()):
        issuer = "GetSessionToken"
    else:
        return
    message = f"Credentials from {issuer} cannot call {service}:{action[:64]}."
    raise IamError("AccessDenied", f"{message} Use an access key or a role.")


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


def is_call_denied(key: AccessKey, action: str, resource: str, keys: ConditionKeys) -> bool:
    """Return whether a policy explicitly denies an operation; see `may_call`."""
    caller = caller_of_key(key)
    return is_denied(_facts(key, Question(caller, action, resource, keys), caller.account, None))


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
