"""Finds out what anybody can do in a bucket without credentials.

Every grant is an anonymous request that an authorizer has allowed. No finite set of requests proves
that a bucket is private, so rules that could admit other requests are reported as caveats.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import trio

from storage.access_review.simulator import NAME_BYTES_MAX, Simulator
from storage.model.container import ContainerRecord
from storage.s3.access.authorization import Resource
from storage.s3.access.decision import Ownership
from storage.s3.access.gate import OBJECT_ACLS, bucket_acl, object_acl, ownership_of
from storage.s3.access.granting import block_of
from storage.s3.policy import ANONYMOUS, Policy, is_public
from storage.s3.policy.actions import ALL_ACTIONS
from storage.swift.access.acl import parse_account_acl, parse_container_acl

OBJECT_ACTIONS: Final = ("s3:GetObject", "s3:PutObject", "s3:DeleteObject")
BUCKET_ACTIONS: Final = ("s3:ListBucket", "s3:PutBucketPolicy", "s3:PutBucketAcl")
PATTERNS_MAX: Final = 20
_ANY: Final = str.maketrans("*?", "\ue000\ue000")
"""Turns a pattern into a name that matches it, but hardly any other rule or object."""


class PublicGrant(NamedTuple):
    """An action that anybody may perform on the objects that match a pattern, or on the bucket."""

    action: str
    pattern: str
    reason: str


async def public_grants(
    simulator: Simulator, container: ContainerRecord, name: str = ""
) -> list[PublicGrant]:
    """Return what anybody can do in a bucket, or with the object of this name."""
    patterns = _patterns(await simulator.gate.policy(container))
    objects = {"": name} if name else {one: one.translate(_ANY) for one in patterns}
    grants = []
    for action in OBJECT_ACTIONS if name else (*OBJECT_ACTIONS, *BUCKET_ACTIONS):
        for pattern, key in objects.items() if action in OBJECT_ACTIONS else [("", "")]:
            await trio.lowlevel.checkpoint()
            if len(key.encode()) > NAME_BYTES_MAX:  # no object has such a name
                continue
            resource = Resource(container, container.name, key)
            decision = await simulator.decide(None, action, resource, {"scheme": "https"}, {})
            if decision.is_allowed:
                grants.append(PublicGrant(action, pattern, decision.reason))
                if pattern == "*":
                    break
    return grants


def _patterns(policy: Policy | None) -> list[str]:
    """Return "*", and the patterns of object names in the statements that apply to everybody."""
    patterns = (
        glob.text.partition("/")[2]
        for statement in (() if policy is None else policy.statements)
        if not statement.denies and statement.principals and statement.principals.everyone
        for glob in statement.resources.globs
        if glob.text.isprintable()  # JSON can hold characters that UTF-8 cannot
    )
    return list(dict.fromkeys(("*", *filter(None, patterns))))[:PATTERNS_MAX]


async def caveats(simulator: Simulator, container: ContainerRecord, name: str = "") -> list[str]:
    """Return why strangers may have access to a bucket, or an object, without public grants."""
    block, policy = block_of(container), await simulator.gate.policy(container)
    has_acls = (
        not block.ignore_acls
        and ownership_of(container, simulator.settings) is not Ownership.ENFORCED
    )
    readers, writers = (
        parse_container_acl(container.values.get(f"x-container-{one}", ""))
        for one in ("read", "write")
    )
    if name and policy is not None:
        policy = _for_object(policy, Resource(container, container.name, name).arn)
    account = await simulator.engine.account_record(container.account)
    account_acl = account.values.get("x-account-access-control", "") if account else ""
    record = await simulator.engine.object(container, name) if name else None
    applies = {
        "Its policy has a statement for everybody, which may apply to some requests.": (
            policy is not None and not block.restrict and is_public(policy)
        ),
        "Its S3 ACL has a grant for everybody, or for all users of this cloud.": (
            has_acls and bucket_acl(container).is_public
        ),
        "Objects have been given their own ACLs, which may be public.": (
            has_acls
            and (
                object_acl(container, record).is_public
                if name
                else container.values.get(OBJECT_ACLS)
            )
        ),
        "Its Swift ACL may admit some anonymous requests, such as those with a certain Referer.": (
            readers.referrers and not (block.ignore_acls or block.restrict)
        ),
        "Its Swift ACL admits all users of this cloud.": "*:*" in readers.groups | writers.groups,
        "Its account's Swift ACL admits all users of this cloud.": any(
            "*:*" in groups for groups in parse_account_acl(account_acl)
        ),
    }
    return [sentence for sentence, is_so in applies.items() if is_so]


def _for_object(policy: Policy, arn: str) -> Policy:
    """Return the statements that could allow some request for an object."""
    certain = [one for one in policy.statements if not any(one.keys)]
    actions = [
        action
        for action, level in ALL_ACTIONS.items()
        if level == "object" and not any(one.may_deny(ANONYMOUS, action, arn) for one in certain)
    ]
    statements = (
        statement
        for statement in policy.statements
        if any(statement.may_apply(ANONYMOUS, action, arn) for action in actions)
    )
    return policy._replace(statements=tuple(statements))
