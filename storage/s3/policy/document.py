"""Policy documents: parses, checks and evaluates them (IAM user guide, "Policies JSON reference").

No I/O and no clock: a `Question` contains everything about the request.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from enum import Enum, IntEnum
from functools import lru_cache
from typing import Any, NamedTuple

from storage.s3.policy.accounts import spellings
from storage.s3.policy.actions import WEB_IDENTITY_ACTION, levels_of, services_of
from storage.s3.policy.condition import Condition, parse_conditions
from storage.s3.policy.error import PolicyError
from storage.s3.policy.glob import Glob, Keys, parse_glob
from storage.s3.policy.keys import S3, SERVICES, STS, is_claim, is_told
from storage.s3.policy.principal import Caller, Match, Principals, parse_principals
from storage.s3.policy.spelling import check_action

POLICY_BYTES_MAX = 20 * 1024
"""The default limit of `normalized_size`. Nodes of 0.4.0 cannot read a larger policy."""
POLICIES_KNOWN_MAX = 512
ARN_PREFIX = "arn:aws:s3:::"
BYTE_ORDER_MARK = "\ufeff"
_VERSIONS = ("2012-10-17", "2008-10-17")
_FIELDS = frozenset(("Version", "Id", "Statement"))
STATEMENT_FIELDS = frozenset(
    ("Sid", "Effect", "Principal", "NotPrincipal", "Action", "NotAction", "Resource",
     "NotResource", "Condition")
)  # fmt: skip


class Kind(Enum):
    """What kind of entity a policy is attached to."""

    BUCKET = "bucket"
    """A bucket. The policy says who may access it, and applies only to this bucket."""
    IDENTITY = "identity"
    """A user, role or session.

    The policy says what its bearer may do, and contains no principal.
    """
    TRUST = "trust"
    """A role.

    The policy says who may assume it, and contains no resource, because that is the role.
    """


_JUDGED = {
    Kind.BUCKET: frozenset((S3,)),
    Kind.IDENTITY: SERVICES,
    Kind.TRUST: frozenset((STS,)),
}
"""Kind of policy → the services whose requests such policies are used for."""


class Verdict(IntEnum):
    """The answer of a policy to a question. If statements differ, the greatest verdict applies."""

    SILENT = 0
    DELEGATED = 1
    """Allowed for the caller's account, which decides which of its users may do it."""
    ALLOWED = 2
    DENIED = 3


class Question(NamedTuple):
    """The question whether a caller may do something.

    Attributes:
        caller: the caller.
        action: the action, such as "s3:GetObject".
        resource: the ARN of the resource.
        keys: the condition keys of the request.
    """

    caller: Caller
    action: str
    resource: str
    keys: Keys


class Patterns(NamedTuple):
    """The actions or resources of a statement.

    Attributes:
        globs: the patterns; it is enough if one matches.
        negated: whether the statement applies to everything that does not match (NotAction,
            NotResource).
    """

    globs: tuple[Glob, ...]
    negated: bool = False

    def match(self, text: str, keys: Keys, *, ignore_case: bool = False) -> bool:
        """Tell whether the statement applies to an action or resource."""
        found = any(
            glob.matches(spelling, keys, ignore_case=ignore_case)
            for spelling in spellings(text)
            for glob in self.globs
        )
        return found is not self.negated


class Statement(NamedTuple):
    """A statement of a policy.

    Attributes:
        sid: its name; may be empty.
        denies: whether the effect is Deny.
        principals: whom it applies to; None in a policy of an identity.
        actions: the actions that it applies to.
        resources: the resources that it applies to.
        conditions: the conditions, which must all be satisfied.
        unknown_keys: unsupported condition keys that it uses. Only policies from before such keys
            were refused contain them. Such a statement never allows anything, and denies everything
            that it might be meant to deny.
    """

    sid: str
    denies: bool
    principals: Principals | None
    actions: Patterns
    resources: Patterns
    conditions: tuple[Condition, ...]
    unknown_keys: frozenset[str] = frozenset()

    @property
    def keys(self) -> Iterator[str]:
        """The condition keys that it depends on."""
        for glob in self.resources.globs:
            yield from glob.keys
        for condition in self.conditions:
            yield from condition.keys

    def judge(self, question: Question) -> Verdict:
        """Return the statement's verdict on a question."""
        caller, action, resource, keys = question
        if self.unknown_keys:
            is_denied = self.may_deny(caller, action, resource) and all(
                condition.holds(keys)
                for condition in self.conditions
                if self.unknown_keys.isdisjoint(condition.keys)
            )
            return Verdict.DENIED if is_denied else Verdict.SILENT
        match = Match.DIRECT if self.principals is None else self.principals.match(caller)
        if (
            match is Match.NONE
            or not self.actions.match(action, {}, ignore_case=True)
            or not self.resources.match(resource, keys)
            or not all(condition.holds(keys) for condition in self.conditions)
        ):
            return Verdict.SILENT
        if self.denies:
            return Verdict.DENIED
        return Verdict.ALLOWED if match is Match.DIRECT else Verdict.DELEGATED

    def may_deny(self, caller: Caller, action: str, resource: str) -> bool:
        """Tell whether it denies an action if its conditions are satisfied."""
        return self.denies and self.may_apply(caller, action, resource)

    def may_apply(self, caller: Caller, action: str, resource: str) -> bool:
        """Return whether it matches a request if its conditions are satisfied."""
        return (
            (self.principals is None or self.principals.match(caller) is not Match.NONE)
            and self.actions.match(action, {}, ignore_case=True)
            and (
                any(any(glob.keys) for glob in self.resources.globs)
                or self.resources.match(resource, {})
            )
        )


class Policy(NamedTuple):
    """A policy document.

    Attributes:
        statements: the statements. Their order has no meaning.
        keys: lower-case names of the condition keys that it depends on.
    """

    statements: tuple[Statement, ...]
    keys: frozenset[str]

    @property
    def unknown_keys(self) -> frozenset[str]:
        """The unsupported condition keys that it depends on."""
        return frozenset[str]().union(*(statement.unknown_keys for statement in self.statements))

    def judge(self, question: Question) -> Verdict:
        """Return the policy's verdict on a question. An explicit denial takes precedence."""
        return max(
            (statement.judge(question) for statement in self.statements), default=Verdict.SILENT
        )

    def may_deny(self, caller: Caller, action: str, resource: str) -> bool:
        """Tell whether a statement denies an action if its conditions are satisfied.

        Args:
            caller: the caller.
            action: the action, such as "s3:GetObject".
            resource: the ARN of the resource.
        """
        return any(one.may_deny(caller, action, resource) for one in self.statements)


def judge_all(policies: Iterable[Policy], question: Question) -> Verdict:
    """Return the verdict of several policies, evaluated as if they were one."""
    return max((policy.judge(question) for policy in policies), default=Verdict.SILENT)


@lru_cache(maxsize=POLICIES_KNOWN_MAX)
def parse_policy(text: str, kind: Kind, bucket: str = "", *, is_like_minio: bool = False) -> Policy:
    """Return the policy in a JSON document.

    Args:
        text: the document.
        kind: the kind of entity that it is attached to.
        bucket: the bucket that the policy must apply to; if empty, this is not checked.
        is_like_minio: whether MinIO's own actions count as applying to the bucket.

    Raises:
        PolicyError: the policy is invalid.
    """
    document = _load(text)
    version = document.get("Version", _VERSIONS[1])
    if version not in _VERSIONS:
        raise PolicyError("The policy must contain a valid version string")
    if not isinstance(document.get("Id", ""), str):
        raise PolicyError("Invalid policy syntax.")
    has_variables = version == _VERSIONS[0]
    listed = document["Statement"]
    listed = listed if isinstance(listed, list) else [listed]
    statements = tuple(_statement(fields, kind, has_variables) for fields in listed)
    if bucket:
        for statement in statements:
            _check_scope(statement, bucket, is_like_minio)
    if kind is not Kind.BUCKET:
        _check_sids(statements)
    return Policy(statements, frozenset(key for one in statements for key in one.keys))


def _check_sids(statements: tuple[Statement, ...]) -> None:
    sids = [statement.sid for statement in statements if statement.sid]
    if len(set(sids)) != len(sids):
        raise PolicyError("Statement IDs (SID) in a single policy must be unique.")


def parse_new_policy(
    text: str,
    kind: Kind,
    bucket: str = "",
    *,
    repeats_sids: bool = False,
    is_like_minio: bool = False,
    size_bytes_max: int = POLICY_BYTES_MAX,
) -> Policy:
    """Return the policy in a new document; see `parse_policy`.

    Args:
        repeats_sids: whether all nodes can read a bucket policy that repeats a Sid, as S3 allows.
        is_like_minio: also refuses misspelled actions, as AWS does only in a bucket's policy.

    Raises:
        PolicyError: the policy is invalid or too large, or depends on an unsupported condition key.
    """
    if normalized_size(text) > size_bytes_max:
        raise PolicyError(
            f"Normalized policy document exceeds the maximum allowed size of "
            f"{size_bytes_max} bytes."
        )
    policy = parse_policy(text, kind, bucket, is_like_minio=is_like_minio)
    if is_like_minio:
        for statement in policy.statements:
            for action in statement.actions.globs:
                check_action(action.text)
    if not repeats_sids:
        _check_sids(policy.statements)
    if policy.unknown_keys:
        raise PolicyError(f"Policy has an invalid condition key: {min(policy.unknown_keys)}")
    return policy


def normalized_size(text: str) -> int:
    """Return a document's size in bytes, in compact ASCII; raises PolicyError."""
    return len(json.dumps(_load(text), separators=(",", ":")))


def decode_json(data: bytes) -> str:
    """Return a JSON document as text, without the byte-order mark that some editors put first.

    Raises:
        UnicodeDecodeError: it is not UTF-8, UTF-16 or UTF-32.
    """
    return data.decode(json.detect_encoding(data)).removeprefix(BYTE_ORDER_MARK)


def _load(text: str) -> dict[str, Any]:
    if not text.lstrip().startswith("{"):
        raise PolicyError("Policies must be valid JSON and the first byte must be '{'")
    try:
        document = json.loads(text, object_pairs_hook=_unique, parse_constant=_refuse_constant)
    except (ValueError, RecursionError) as error:
        if isinstance(error, PolicyError):
            raise
        raise PolicyError("This policy contains invalid Json") from error
    if not isinstance(document, dict):
        raise PolicyError("Invalid policy syntax.")
    _check_fields(document, _FIELDS, ("Statement",))
    if document["Statement"] in ([], {}):
        raise PolicyError("Could not parse the policy: Statement is empty!")
    return document


def _unique(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        raise PolicyError("This policy contains invalid Json")
    return fields


def _refuse_constant(constant: str) -> None:
    raise PolicyError(f"This policy contains invalid Json: {constant}")


def _check_fields(
    fields: dict[str, object], known: frozenset[str], required: Iterable[str]
) -> None:
    unknown = next((name for name in fields if name not in known), None)
    if unknown is not None:
        raise PolicyError(f"Unknown field {unknown}")
    missing = next((name for name in required if name not in fields), None)
    if missing is not None:
        raise PolicyError(f"Missing required field {missing}")


def _statement(fields: object, kind: Kind, has_variables: bool) -> Statement:
    if not isinstance(fields, dict):
        raise PolicyError("Invalid policy syntax.")
    _check_fields(fields, STATEMENT_FIELDS, ("Effect",))
    if fields["Effect"] not in ("Allow", "Deny"):
        raise PolicyError(f"Invalid effect : {fields['Effect']}")
    denies = fields["Effect"] == "Deny"
    sid = fields.get("Sid", "")
    if not isinstance(sid, str):
        raise PolicyError("Invalid policy syntax.")
    principals = _principals(fields, kind, denies)
    actions = _patterns(fields, "Action", has_variables=False)
    resources = _resources(fields, kind, has_variables)
    conditions = tuple(parse_conditions(fields.get("Condition", {}), has_variables=has_variables))
    statement = Statement(sid, denies, principals, actions, resources, conditions)
    services = SERVICES if actions.negated else services_of(actions.globs)
    judged = _JUDGED[kind] & services
    keys = set(statement.keys)
    if kind is Kind.TRUST and actions.match(WEB_IDENTITY_ACTION, {}, ignore_case=True):
        judged, keys = _JUDGED[kind], {key for key in keys if not is_claim(key)}
    unknown_keys = frozenset(key for key in keys if not is_told(key, judged))
    return statement._replace(unknown_keys=unknown_keys) if unknown_keys else statement


def _principals(fields: dict[str, object], kind: Kind, denies: bool) -> Principals | None:
    name = _one_of(fields, "Principal", is_needed=kind is not Kind.IDENTITY)
    if name is None:
        return None
    if kind is Kind.IDENTITY:
        raise PolicyError("Policy document should not specify a principal.")
    negated = name.startswith("Not")
    if negated and not denies:
        raise PolicyError("Allow with NotPrincipal is not allowed.")
    return parse_principals(fields[name], negated=negated)


def _resources(fields: dict[str, object], kind: Kind, has_variables: bool) -> Patterns:
    if kind is not Kind.TRUST:
        return _patterns(fields, "Resource", has_variables=has_variables)
    if _one_of(fields, "Resource", is_needed=False) is not None:
        raise PolicyError("Has prohibited field Resource")
    return _patterns({"Resource": "*"}, "Resource", has_variables=False)


def _one_of(fields: dict[str, object], name: str, *, is_needed: bool = True) -> str | None:
    """Return which one a statement contains: an element, or its negation."""
    found = [each for each in (name, f"Not{name}") if each in fields]
    if len(found) > 1:
        raise PolicyError("Invalid policy syntax.")
    if not found and is_needed:
        raise PolicyError(f"Missing required field {name}")
    return found[0] if found else None


def _patterns(fields: dict[str, object], name: str, *, has_variables: bool) -> Patterns:
    chosen = _one_of(fields, name) or name
    value = fields[chosen]
    listed = value if isinstance(value, list) else [value]
    texts = [item for item in listed if isinstance(item, str) and item]
    if not listed or len(texts) != len(listed):
        raise PolicyError(f"Policy has invalid {name.lower()}")
    try:
        globs = tuple(parse_glob(text, has_variables=has_variables) for text in texts)
    except ValueError as error:
        raise PolicyError(f"Policy has invalid {name.lower()}") from error
    return Patterns(globs, chosen != name)


def _check_scope(statement: Statement, bucket: str, is_like_minio: bool) -> None:
    """Check that a bucket's policy only applies to this bucket and to actions of S3."""
    actions, resources = statement.actions, statement.resources
    levels = [levels_of(glob, is_like_minio=is_like_minio) for glob in actions.globs]
    if not all(levels):
        raise PolicyError("Policy has invalid action")
    if not all(_may_be_in(glob, bucket) for glob in resources.globs):
        raise PolicyError("Policy has invalid resource")
    if actions.negated or resources.negated:
        return
    for level in set[str]().union(*levels):
        if any(_may_be(glob, level) for glob in resources.globs):
            return
    raise PolicyError("Action does not apply to any resource(s) in statement")


def _may_be_in(glob: Glob, bucket: str) -> bool:
    """Tell whether a resource's pattern can match a bucket or its content."""
    if glob.text == "*":
        return True
    if not glob.text.startswith(ARN_PREFIX):
        return False
    name = glob.text.removeprefix(ARN_PREFIX).partition("/")[0]
    return bool(name) and parse_glob(name, has_variables=False).matches(bucket, {})


def _may_be(glob: Glob, level: str) -> bool:
    """Tell whether a resource's pattern can match a resource of some type."""
    name = glob.text.removeprefix(ARN_PREFIX)
    return "/" not in name if level == "bucket" else "/" in name or "*" in name
