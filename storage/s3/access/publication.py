"""Translates public access between a bucket's policy and its ACLs, without I/O.

Each grant is stored once, by the API that made it, and the other API shows it in its own terms.
Swift's `.r:*` corresponds to s3:GetObject for everybody, and `.rlistings` to s3:ListBucket.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from functools import lru_cache
from typing import Any, Final

from storage.model.container import ContainerRecord
from storage.s3.access.decision import PUBLIC_BLOCK, parse_public_block
from storage.s3.names import is_addressable
from storage.s3.policy import ARN_PREFIX, Kind, Policy, is_public, parse_policy
from storage.s3.policy.document import Statement
from storage.s3.policy.minio_dialect import as_list

Json = dict[str, Any]

READ_ACL: Final = "x-container-read"
WRITE_ACL: Final = "x-container-write"
PUBLISHED: Final = "x-s3-published"
"""In a bucket's metadata, with the version "1": both APIs serve what either has published.

Only a request that publishes sets it, so that an upgrade opens no new address.
"""

OBJECTS: Final = ".r:*"
LISTINGS: Final = ".rlistings"
CUSTOM: Final = ".s3-public"
"""Stands in a Swift ACL for public grants of S3 that it cannot express. It is never stored."""

_ACTIONS: Final = {
    OBJECTS: ("s3:GetObject", "s3:GetObjectVersion"),
    LISTINGS: ("s3:ListBucket", "s3:ListBucketVersions"),
}
"""An entry grants the first of its actions. Revoking it removes both."""
_WRITES: Final = ("s3:PutObject", "s3:DeleteObject", "s3:DeleteObjectVersion")
_LOCATION: Final = "s3:GetBucketLocation"
"""`mc anonymous` grants it with each kind of access, and recognizes none without it."""
_REFERRER: Final = ".r:"
_REFERRER_SIDS: Final = {OBJECTS: "SwiftReferrersRead", LISTINGS: "SwiftReferrersList"}


def entries_of(acl: str) -> list[str]:
    """Return the entries of a Swift ACL."""
    return [entry for entry in acl.split(",") if entry]


def is_public_entry(entry: str) -> bool:
    """Return whether an entry of a Swift ACL is about anonymous requests."""
    return entry == LISTINGS or entry.startswith(_REFERRER)


def has_referrers(entries: Iterable[str]) -> bool:
    """Return whether a Swift ACL admits or excludes any referrer, or all of them."""
    return any(entry.startswith(_REFERRER) for entry in entries)


def excludes_referrers(entries: Iterable[str]) -> bool:
    """Return whether a Swift ACL has an entry that refuses a referrer."""
    return any(entry.startswith(f"{_REFERRER}-") for entry in entries)


def is_blocked(bucket: ContainerRecord) -> bool:
    """Return whether Block Public Access overrides the public entries of a Swift ACL."""
    block = parse_public_block(bucket.values.get(PUBLIC_BLOCK, ""))
    return block.ignore_acls or block.restrict


def statements_of_acl(bucket: str, acl: str) -> dict[str, Json]:
    """Return the statements that show a Swift read ACL, by `OBJECTS` and `LISTINGS`.

    A condition only approximates the ACL's referrers, whose order matters in Swift.
    """
    entries = entries_of(acl)
    hosts = [entry.removeprefix(_REFERRER) for entry in entries if entry.startswith(_REFERRER)]
    allowed = [host for host in hosts if not host.startswith("-")]
    if not allowed:
        return {}
    denied = [host[1:] for host in hosts if host.startswith("-")]
    tests = {"StringLike": [] if "*" in allowed else allowed, "StringNotLike": denied}
    condition = {
        operator: {"aws:Referer": sorted(set(map(_referrer_pattern, names)))}
        for operator, names in tests.items()
        if names
    }
    return {
        entry: public_statement(bucket, entry)
        | ({"Sid": _REFERRER_SIDS[entry], "Condition": condition} if condition else {})
        for entry in _ACTIONS
        if entry == OBJECTS or entry in entries
    }


def without_shown_referrers(document: bytes) -> bytes:
    """Return another Atoll's policy without what only shows its Swift ACL; it may be empty."""
    return _keep(document, [one for one in _statements(document) if not _shows_referrers(one)])


def _shows_referrers(statement: Json) -> bool:
    return statement.get("Sid") in _REFERRER_SIDS.values() and statement["Effect"] == "Allow"


def _referrer_pattern(host: str) -> str:
    return f"*://*{host}/*" if host.startswith(".") else f"*://{host}/*"


def public_statement(bucket: str, entry: str) -> Json:
    """Return the statement for `OBJECTS` or `LISTINGS`, in the form that `mc anonymous` writes."""
    is_listing = entry == LISTINGS
    return {
        "Effect": "Allow",
        "Principal": {"AWS": ["*"]},
        "Action": [_LOCATION] * is_listing + [_ACTIONS[entry][0]],
        "Resource": [ARN_PREFIX + bucket + ("" if is_listing else "/*")],
    }


def with_swift_grants(bucket: ContainerRecord, policy: Policy | None) -> Policy | None:
    """Return the policy that S3 enforces: the stored one, and then what Swift has published."""
    if PUBLISHED not in bucket.metadata or is_blocked(bucket):
        return policy
    granted = _policy_of_acl(bucket.name, bucket.values.get(READ_ACL, ""))
    if policy is None or granted is None:
        return policy or granted
    return policy._replace(statements=policy.statements + granted.statements)


@lru_cache(maxsize=1024)
def _policy_of_acl(bucket: str, acl: str) -> Policy | None:
    statements = [one for one in statements_of_acl(bucket, acl).values() if "Condition" not in one]
    if not statements or not is_addressable(bucket):
        return None
    return parse_policy(json.dumps({"Statement": statements}), Kind.BUCKET)


def published_by(policy: Policy | None, bucket: str) -> list[str]:
    """Return which of `OBJECTS` and `LISTINGS` a policy grants to everybody, unconditionally."""
    statements = () if policy is None else policy.statements
    return [one for one in _ACTIONS if any(_grants(each, bucket, one) for each in statements)]


def entries_of_policy(policy: Policy | None, bucket: str) -> dict[str, list[str]]:
    """Return the entries that show a policy's public grants, by the name of the Swift ACL."""
    entries = {READ_ACL: published_by(policy, bucket), WRITE_ACL: []}
    for statement in () if policy is None else policy.statements:
        if not is_public(Policy((statement,), frozenset())):
            continue
        if any(
            _names_any(statement, actions) and not _grants(statement, bucket, entry)
            for entry, actions in _ACTIONS.items()
        ):
            entries[READ_ACL].append(CUSTOM)
        if _names_any(statement, _WRITES):
            entries[WRITE_ACL].append(CUSTOM)
    return entries


def denies_reads(policy: Policy | None) -> bool:
    """Return whether a policy has a Deny for an action that `OBJECTS` or `LISTINGS` grants."""
    reads = [actions[0] for actions in _ACTIONS.values()]
    statements = () if policy is None else policy.statements
    return any(one.denies and _names_any(one, reads) for one in statements)


def missing_statements(document: bytes | None, bucket: str, acl: str) -> dict[str, Json]:
    """Return those of `statements_of_acl` whose access a policy does not grant."""
    published = published_by(parse_document(document), bucket)
    stored = list(map(_unnamed, _statements(document)))
    return {
        entry: statement
        for entry, statement in statements_of_acl(bucket, acl).items()
        if entry not in published and _unnamed(statement) not in stored
    }


def with_statements(document: bytes | None, statements: Collection[Json]) -> bytes | None:
    """Return a policy with further statements. Without any, its bytes are unchanged."""
    if not statements:
        return document
    return _write(document, [*_statements(document), *statements])


def without_referrers(document: bytes, bucket: str, acl: str) -> bytes:
    """Return a policy without the statements that show a Swift ACL's referrers; it may be empty.

    Clients write back what they were shown. If stored, these statements would open S3's address.
    """
    shown = [_unnamed(one) for one in statements_of_acl(bucket, acl).values() if "Condition" in one]
    kept = (one for one in _statements(document) if _unnamed(one) not in shown)
    # An edited one is a statement of its own, which an import must not take for a shown one.
    sids = _REFERRER_SIDS.values()
    return _keep(document, [_unnamed(one) if one.get("Sid") in sids else one for one in kept])


def without_entries(document: bytes, bucket: str, entries: Collection[str]) -> bytes:
    """Return a policy without the grants that entries stand for; empty if nothing is left.

    Only actions that are named in full are removed, from statements about nothing but the whole
    bucket. Everything else was written for a purpose that a Swift client cannot see.
    """
    revoked = {action.lower() for entry in entries for action in _ACTIONS[entry]}
    arn, stored, kept = ARN_PREFIX + bucket, _statements(document), []
    parsed = parse_policy(document.decode(), Kind.BUCKET).statements
    for fields, statement in zip(stored, parsed, strict=True):
        actions = as_list(fields.get("Action", []))
        rest = [action for action in actions if action.lower() not in revoked]
        is_whole = {glob.text for glob in statement.resources.globs} <= {arn, f"{arn}/*"}
        if rest == actions or not (is_whole and _is_for_everybody(statement)):
            kept.append(fields)
        elif rest not in ([], [_LOCATION]):
            kept.append({**fields, "Action": rest})
    return _keep(document, kept)


def parse_document(document: bytes | None) -> Policy | None:
    """Return the policy in a stored document, if there is one."""
    return parse_policy(document.decode(), Kind.BUCKET) if document else None


def _is_for_everybody(statement: Statement) -> bool:
    principals = statement.principals
    if principals is None or principals.negated or statement.resources.negated:
        return False
    return principals.everyone and not (statement.denies or statement.conditions)


def _grants(statement: Statement, bucket: str, entry: str) -> bool:
    arn = ARN_PREFIX + bucket
    whole = (f"{arn}*", arn if entry == LISTINGS else f"{arn}/*")
    return (
        _is_for_everybody(statement)
        and _names_any(statement, _ACTIONS[entry][:1])
        and any(glob.text in whole for glob in statement.resources.globs)
    )


def _names_any(statement: Statement, actions: Iterable[str]) -> bool:
    return any(statement.actions.match(action, {}, ignore_case=True) for action in actions)


def _statements(document: bytes | None) -> list[Json]:
    return as_list(json.loads(document)["Statement"]) if document else []


def _unnamed(statement: Json) -> Json:
    return {name: value for name, value in statement.items() if name != "Sid"}


def _keep(document: bytes, statements: list[Json]) -> bytes:
    if statements == _statements(document):
        return document
    return _write(document, statements) if statements else b""


def _write(document: bytes | None, statements: list[Json]) -> bytes:
    fields: Mapping[str, Any] = json.loads(document) if document else {"Version": "2012-10-17"}
    return json.dumps({**fields, "Statement": statements}, separators=(",", ":")).encode()
