"""Finds the reason for a decision of `decision`, without I/O.

It has no rules of its own: it repeats the decision with parts of the facts removed.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from storage.s3.access.decision import Facts, PublicBlock, Rights, is_allowed
from storage.s3.policy import Policy, Verdict


class Cause(Enum):
    """What decides a request. The value is the explanation, or the name of the policy."""

    BUCKET_POLICY = "the bucket's policy"
    IDENTITY_POLICY = "the user's policy"
    KEY_POLICY = "the key's own policy"
    OWNER = "The key has an owner's rights in the account."
    RESELLER = "The key's user administers all accounts."
    ACL = "An S3 ACL grants it."
    SWIFT_ACL = "The Swift ACL X-Container-Read grants it."
    SWIFT_ADDRESS = "The Swift ACL X-Container-Read grants it, at the Swift address only."
    READ_ONLY = "The operator has made the account read-only."
    PUBLIC_BLOCK = "Block Public Access overrides the public grant."
    KEY_LIMIT = "The key's own policy does not allow it."
    ACL_LIMIT = "The ACL of the bucket or object does not grant it to this account."
    FOREIGN = (
        "The bucket belongs to another account, so both it and the user's policies must allow it."
    )
    NO_GRANT = "No policy or ACL allows it."


class Explanation(NamedTuple):
    """A decision and its cause.

    Attributes:
        policy: the index of the deciding policy among those of its kind.
        statement: the index of the deciding statement in it; None if no statement decides.
        missing_keys: the condition keys that the request lacks, but matching statements test.
    """

    is_allowed: bool
    cause: Cause
    policy: int = 0
    statement: int | None = None
    missing_keys: tuple[str, ...] = ()


def explain(facts: Facts) -> Explanation:
    """Return the decision of `is_allowed` with its cause."""
    explanation = _explain_grant(facts) if is_allowed(facts) else _explain_denial(facts)
    missing = {
        name
        for _, alone in _statements(facts)
        for statement in alone.statements
        if statement._replace(conditions=()).judge(facts.question) is not Verdict.SILENT
        for name in statement.keys
        if facts.question.keys.get(name) is None
    }
    return explanation._replace(missing_keys=tuple(sorted(missing)))


def _explain_grant(facts: Facts) -> Explanation:
    bare = facts._replace(policy=None, rights=Rights(None if facts.rights.policies is None else ()))
    if is_allowed(bare):
        return Explanation(True, Cause.OWNER if is_allowed(bare._replace(acl=None)) else Cause.ACL)
    needs_bucket = not is_allowed(facts._replace(policy=None))
    for explanation, alone in _statements(facts):
        if needs_bucket and explanation.cause is Cause.BUCKET_POLICY:
            narrowed = facts._replace(policy=alone)
        elif not needs_bucket and explanation.cause is Cause.IDENTITY_POLICY:
            narrowed = bare._replace(rights=Rights((alone,)))
        else:
            continue
        if is_allowed(narrowed):
            return explanation
    return Explanation(True, Cause.ACL)


def _explain_denial(facts: Facts) -> Explanation:
    for explanation, alone in _statements(facts):
        if alone.judge(facts.question) is Verdict.DENIED:
            return explanation
    for cause, relaxed in (
        (Cause.KEY_LIMIT, facts._replace(rights=Rights(facts.rights.policies))),
        (Cause.PUBLIC_BLOCK, facts._replace(block=PublicBlock())),
        (Cause.ACL_LIMIT, facts._replace(acl=None)),
        (Cause.FOREIGN, facts._replace(acl=None, account=facts.question.caller.account)),
    ):
        if is_allowed(relaxed):
            return Explanation(False, cause)
    return Explanation(False, Cause.NO_GRANT)


def _statements(facts: Facts) -> Iterator[tuple[Explanation, Policy]]:
    """Yield each statement as an explanation, and as a policy of its own."""
    for cause, policies in (
        (Cause.IDENTITY_POLICY, facts.rights.policies),
        (Cause.KEY_POLICY, facts.rights.session),
        (Cause.BUCKET_POLICY, () if facts.policy is None else (facts.policy,)),
    ):
        for number, policy in enumerate(policies or ()):
            for index, statement in enumerate(policy.statements):
                alone = policy._replace(statements=(statement,))
                yield Explanation(not statement.denies, cause, number, index), alone
