"""Proves that the authorizer's decision is the same for all requests below a prefix.

No I/O. The proof removes every statement that allows only some of those requests, and gives up if
any statement might deny one. `is_allowed` then decides with what is left. It never allows less when
there are more statements that allow, so it allows all of the requests.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from storage.s3.access.decision import Facts, Rights, is_allowed
from storage.s3.access.global_keys import Situation, global_key
from storage.s3.policy import Policy, Question, is_public
from storage.s3.policy.document import Statement
from storage.s3.policy.glob import Glob, Rest
from storage.s3.policy.principal import Match

SECURE_TRANSPORT: Final = "aws:securetransport"
_RESOURCE_ACCOUNT: Final = "s3:resourceaccount"
_PRINCIPAL_TAG: Final = "aws:principaltag/"
_CONSTANT: Final = frozenset(
    (
        "aws:multifactorauthpresent",
        "aws:principalaccount",
        "aws:principalarn",
        "aws:principalisawsservice",
        "aws:principaltype",
        "aws:requestedregion",
        "aws:resourceaccount",
        "aws:tokenissuetime",
        "aws:userid",
        "aws:username",
        "aws:viaawsservice",
        _RESOURCE_ACCOUNT,
    )
)
_NEVER: Final = math.inf


class ConstantKeys:
    """The condition keys that are the same in all requests of one credential for one bucket.

    Over TLS, aws:SecureTransport counts as one of them; the grant must then require TLS.
    """

    def __init__(self, situation: Situation) -> None:
        self.situation = situation

    def has(self, name: str) -> bool:
        """Tell whether a key is constant."""
        if name == SECURE_TRANSPORT:
            return self.situation.scope.get("scheme") == "https"
        return name in _CONSTANT or name.startswith(_PRINCIPAL_TAG)

    def get(self, name: str, /) -> Sequence[str] | None:
        """Return the values of a constant key; None if it is absent or not constant."""
        if name == _RESOURCE_ACCOUNT:
            return (self.situation.account,)
        return global_key(name, self.situation) if self.has(name) else None


class _Reach(NamedTuple):
    """The lengths from which a prefix of a resource's ARN decides whether something matches.

    Attributes:
        always: every ARN that shares this many characters with the resource's matches.
        never: no such ARN matches.
    """

    always: float = _NEVER
    never: float = _NEVER


_NEVER_MATCHES: Final = _Reach(never=0)


def allowed_prefix(facts: Facts, keys: ConstantKeys, start: int) -> int | None:
    """Return the length of the shortest prefix of an ARN below which a request is always allowed.

    Args:
        facts: those of one request. Its access control list must apply to all of the others.
        keys: the keys of its question.
        start: the least length.

    Returns:
        None if no such prefix is found.
    """
    question, least = facts.question, float(start)
    allowing: dict[int, float] = {}  # by the statement's identity
    for policy in policies_of(facts):
        for statement in policy.statements:
            reach = _reach_of_statement(statement, question, keys)
            if statement.denies:
                least = max(least, reach.never)
            else:
                allowing[id(statement)] = reach.always
    is_foreign = question.caller.account != facts.account
    if facts.policy is not None and facts.block.restrict and is_foreign and is_public(facts.policy):
        facts = facts._replace(policy=None)  # what is left of it may not be public any more
    for length in sorted({least, *(max(least, one) for one in allowing.values())} - {_NEVER}):
        kept = {identity for identity, always in allowing.items() if always <= length}
        if is_allowed(_with_statements(facts, kept)):
            return int(length)
    return None


def policies_of(facts: Facts) -> list[Policy]:
    """Return all policies that take part in a decision."""
    policies = [*(facts.rights.policies or ()), *(facts.rights.session or ())]
    return policies if facts.policy is None else [*policies, facts.policy]


def shared_length(one: str, other: str) -> int:
    """Return how many leading characters two texts have in common."""
    differing = (at for at, (a, b) in enumerate(zip(one, other, strict=False)) if a != b)
    return next(differing, min(len(one), len(other)))


def _with_statements(facts: Facts, kept: set[int]) -> Facts:
    def reduce(policy: Policy) -> Policy:
        return policy._replace(statements=tuple(s for s in policy.statements if id(s) in kept))

    def reduce_all(policies: Iterable[Policy] | None) -> tuple[Policy, ...] | None:
        return None if policies is None else tuple(map(reduce, policies))

    return facts._replace(
        rights=Rights(reduce_all(facts.rights.policies), reduce_all(facts.rights.session)),
        policy=None if facts.policy is None else reduce(facts.policy),
    )


def _reach_of_statement(statement: Statement, question: Question, keys: ConstantKeys) -> _Reach:
    principals, resources = statement.principals, statement.resources
    if principals is not None and principals.match(question.caller) is Match.NONE:
        return _NEVER_MATCHES
    if not statement.actions.match(question.action, {}, ignore_case=True):
        return _NEVER_MATCHES
    if statement.unknown_keys:
        return _Reach()
    constant = [one for one in statement.conditions if all(map(keys.has, one.keys))]
    if not all(condition.holds(keys) for condition in constant):
        return _NEVER_MATCHES
    globs = [_reach_of_glob(one, question.resource, keys) for one in resources.globs]
    always, never = min(one.always for one in globs), max(one.never for one in globs)
    if resources.negated:
        always, never = never, always
    return _Reach(always if len(constant) == len(statement.conditions) else _NEVER, never)


def _reach_of_glob(glob: Glob, arn: str, keys: ConstantKeys) -> _Reach:
    head, rest = glob.split(keys)
    shared = shared_length(head, arn)
    if shared == len(head) and rest is Rest.ANYTHING:
        return _Reach(always=shared)
    if shared < len(arn) and (shared < len(head) or rest is Rest.NOTHING):
        return _Reach(never=shared + 1)
    return _Reach()
