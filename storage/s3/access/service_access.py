"""Evaluates policies for the services outside the store, such as EC2. No I/O."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from atoll.aws.principal import Access, Requirement, via_keys
from storage.auth.keys import AccessKey
from storage.s3.access.gate import rights_of
from storage.s3.access.global_keys import Situation, global_key, service_keys
from storage.s3.policy import Caller, Kind, Policy, Question, Verdict, parse_policy
from storage.s3.policy.document import Patterns, Statement
from storage.s3.policy.glob import parse_glob
from storage.s3.policy.keys import is_supported_outside
from storage.s3.policy.regions import in_region

_ANY_RESOURCE: Final = Patterns((parse_glob("*", has_variables=False),))
_KMS_KEY: Final = re.compile(r"^arn:aws:kms:[^:]*:[^:]*:(?:key/|alias/(?!\*))")


class _Keys(NamedTuple):
    own: Mapping[str, Sequence[str] | None]
    situation: Situation

    def get(self, name: str, /) -> Sequence[str] | None:
        return self.own[name] if name in self.own else global_key(name, self.situation)


class KeyPrincipal(NamedTuple):
    """See `atoll.aws.principal.Principal`.

    Attributes:
        key: has the policies. Without identity policies, only the session's restrict the caller.
        situation: provides the global condition keys.
        has_region_aliases: whether every region that a policy names is this cloud's.
    """

    key: AccessKey
    situation: Situation
    grant: str
    has_region_aliases: bool = False

    @property
    def arn(self) -> str:
        """The ARN of the user or session."""
        return self.situation.caller.arn

    @property
    def role_arn(self) -> str:
        """The ARN of the session's role; empty for a user."""
        return self.key.role_arn

    def allows(self, access: Access) -> bool:
        """Return whether both the identity's and the session's policies allow an access."""
        own = access.keys
        if via := own.get("aws:calledvia"):
            own = {**own, **via_keys((*self.key.context.get("aws:calledvia", ()), *via))}
        keys = _Keys(own, self.situation)
        question = Question(self.situation.caller, access.action, access.resource, keys)
        region = self.situation.region if self.has_region_aliases else ""
        return all(
            _is_met(policies, question, access, region)
            for policies in rights_of(self.key)
            if policies is not None
        )


def trusts_service(trust: str, service: str, source_arn: str, account_id: str) -> bool:
    """Return whether a trust policy lets a service, such as "ec2.amazonaws.com", assume a role."""
    caller = Caller(service, "", f"Service:{service}", is_root=False)
    keys = service_keys(service, source_arn, account_id)
    question = Question(caller, "sts:AssumeRole", "*", keys)
    return parse_policy(trust, Kind.TRUST).judge(question) is Verdict.ALLOWED


def _is_met(policies: Sequence[Policy], question: Question, access: Access, region: str) -> bool:
    statements = [
        in_region(statement, region) if region else statement
        for policy in policies
        for statement in policy.statements
        if statement.actions.match(access.action, {}, ignore_case=True)
    ]
    if access.requirement is Requirement.POSSIBLE:
        denials = [statement for statement in statements if statement.denies]
        return len(denials) < len(statements) and not any(
            denial.resources == _ANY_RESOURCE and not denial.conditions for denial in denials
        )
    adapt = _for_kms if access.action.startswith("kms:") else _cautious
    verdicts = {adapt(statement, access).judge(question) for statement in statements}
    return Verdict.DENIED not in verdicts and (
        Verdict.ALLOWED in verdicts or access.requirement is Requirement.NO_DENY
    )


def _for_kms(statement: Statement, access: Access) -> Statement:
    """Return a statement that matches a key in each spelling that requests may use for it.

    Keys belong to the cluster, so the region and the account in their ARNs mean nothing.
    """
    unknown = {
        key
        for key in statement.keys
        if key.startswith("kms:")
        and not (key in access.keys or key.startswith("kms:encryptioncontext:"))
    }
    globs = tuple(
        parse_glob(_KMS_KEY.sub("arn:aws:kms:*:*:key/", glob.text), has_variables=any(glob.keys))
        for glob in statement.resources.globs
    )
    resources = statement.resources._replace(globs=globs)
    return statement._replace(resources=resources, unknown_keys=statement.unknown_keys | unknown)


def _cautious(statement: Statement, access: Access) -> Statement:
    """Return a statement that never allows, and always denies, on what the request cannot show."""
    unknown = {key for key in statement.keys if not is_supported_outside(key)} - access.keys.keys()
    if not access.is_identified:
        unknown |= {key for key in statement.keys if ":resourcetag/" in key}
        if statement.denies:
            statement = statement._replace(resources=_whole_types(statement.resources))
    return (
        statement._replace(unknown_keys=statement.unknown_keys | unknown) if unknown else statement
    )


def _whole_types(resources: Patterns) -> Patterns:
    """Return patterns for all resources of each type of which some patterns may match one."""
    types = [glob.text.partition("/") for glob in resources.globs]
    if resources.negated or not all(slash and "$" not in head for head, slash, _ in types):
        return _ANY_RESOURCE
    return Patterns(tuple(parse_glob(f"{head}/*", has_variables=False) for head, _, _ in types))
