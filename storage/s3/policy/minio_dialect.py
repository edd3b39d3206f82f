"""Translates MinIO's identity policies, so that they mean here what they mean there."""

from __future__ import annotations

import json
import re
from fnmatch import fnmatchcase
from typing import Any, Final

from storage.s3.policy.document import STATEMENT_FIELDS
from storage.s3.policy.error import PolicyError
from storage.s3.policy.spelling import check_action

_S3: Final = "arn:aws:s3:::"
_SERVICES: Final = ("admin:", "iam:", "kms:", "s3:", "sts:")
_ALL_OBJECTS: Final = re.compile(r"(arn:aws:s3:::[^/]+)/\*")
_IMPLIED: Final = {
    "GetObject": "GetObjectVersion",
    "DeleteObject": "DeleteObjectVersion",
    "ListBucket": "ListBucketVersions",
    "GetObjectTagging": "GetObjectVersionTagging",
    "PutObjectTagging": "PutObjectVersionTagging",
    "DeleteObjectTagging": "DeleteObjectVersionTagging",
}
"""At MinIO, these actions cover versions too."""
_ALSO_DENIED: Final = {
    "GetObject": "GetObjectAttributes GetObjectVersionAttributes",
    "GetBucketPolicy": "GetBucketAcl GetObjectAcl GetObjectVersionAcl",
    "PutBucketPolicy": "PutBucketAcl PutObjectAcl PutObjectVersionAcl PutBucketOwnershipControls",
}
"""At MinIO, whoever lacks one of these actions cannot do what the others allow here."""
_OWN_KEYS_AT_MINIO: Final = (
    "admin:CreateServiceAccount",
    "admin:CreateUser",  # changes the caller's own password
    "admin:RemoveServiceAccount",
    "admin:UpdateServiceAccount",
)
_OWN_KEYS_HERE: Final = ("iam:CreateAccessKey", "iam:DeleteAccessKey", "iam:UpdateAccessKey")


def translate_policy(document: dict[str, Any]) -> str:
    """Return a document with its statements about S3 and about administration.

    Raises:
        PolicyError: it does not have the structure of a policy, or has a misspelled action. The
            caller validates the rest.
    """
    try:
        for statement in as_list(document["Statement"]):
            _check_spelling(statement)
        statements = [
            translated
            for statement in as_list(document["Statement"])
            for translated in (
                s3_statement(statement),
                _admin_statement(statement),
                None if _names_administration(statement) else own_keys_denial(statement),
            )
            if translated is not None
        ]
    except (KeyError, TypeError, AttributeError) as error:
        raise PolicyError("Invalid policy syntax.") from error
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def _check_spelling(statement: dict[str, Any]) -> None:
    """Refuse unknown fields and actions, which the translation would drop."""
    for name, value in statement.items():
        if value and name not in STATEMENT_FIELDS:
            raise PolicyError(f"Unknown field {name[:64]}")
    for name in ("Action", "NotAction"):
        for action in as_list(statement.get(name) or []):
            check_action(action, exact_case=True)
            if action != "*" and not action.startswith(_SERVICES):
                raise PolicyError(f"Policy has invalid action: {action[:64]}")


def _admin_statement(statement: dict[str, Any]) -> dict[str, Any] | None:
    """Return the part about administration: allowing all of it, or denying any, applies to IAM."""
    actions = [one for one in as_list(statement.get("Action", [])) if not one.startswith("s3:")]
    is_denial = statement.get("Effect") == "Deny"
    actions = [one for one in actions if one != "*" or is_denial]
    if not _names_administration(statement):
        scope = {} if statement.keys() & {"Resource", "NotResource"} else {"Resource": "*"}
        rest = {name: value for name, value in statement.items() if name != "Sid" and value}
        return {**rest, **scope, "Action": actions} if actions else None
    actions = [one for one in actions if one.startswith("admin:")]
    actions += ["iam:*"] * (is_denial or "admin:*" in actions)
    kept = {name: statement[name] for name in ("Effect", "Condition") if statement.get(name)}
    return {**kept, "Action": actions, "Resource": "*"}


def _names_administration(statement: dict[str, Any]) -> bool:
    return any(one.startswith("admin:") for one in as_list(statement.get("Action") or []))


def own_keys_denial(statement: dict[str, Any]) -> dict[str, Any] | None:
    """Return a denial of changes to access keys, if a statement denies any of them at MinIO.

    Users may change their own keys unless a policy denies it, so such a statement must not be lost.
    """
    included = as_list(statement.get("Action") or "*")
    excepted = as_list(statement.get("NotAction") or [])
    covers_keys = any(
        any(fnmatchcase(action, pattern) for pattern in included)
        and not any(fnmatchcase(action, pattern) for pattern in excepted)
        for action in _OWN_KEYS_AT_MINIO
    )
    # An admin call names no bucket. MinIO ignores the resources of statements with admin: actions.
    covers_call = _names_administration(statement) or any(
        one in ("*", f"{_S3}*", f"{_S3}*/*") for one in as_list(statement.get("Resource") or "*")
    )
    if statement.get("Effect") != "Deny" or not (covers_keys and covers_call):
        return None
    kept = {name: statement[name] for name in ("Effect", "Condition") if statement.get(name)}
    return {**kept, "Action": list(_OWN_KEYS_HERE), "Resource": "*"}


def s3_statement(statement: dict[str, Any]) -> dict[str, Any] | None:
    """Return a statement for S3 alone; None if it has no action of S3."""
    result = {name: value for name, value in statement.items() if name != "Sid" and value}
    for name in {"Action", "NotAction"} & result.keys():
        actions = ["s3:*" if action == "*" else action for action in as_list(result[name])]
        actions += _implied(actions, _IMPLIED)
        if (result.get("Effect") == "Deny") == (name == "Action"):
            actions += _implied(actions, _ALSO_DENIED)
        result[name] = sorted({action for action in actions if action.startswith("s3:")})
        if not result[name] and name == "NotAction":  # it excepts nothing of S3
            del result[name]
            result["Action"] = ["s3:*"]
        elif not result[name]:
            return None
    for name in {"Resource", "NotResource"} & result.keys():
        resources = [
            f"{_S3}*" if resource == "*" else resource for resource in as_list(result[name])
        ]
        # At MinIO, "bucket/*" also matches the bucket itself.
        resources += [match[1] for match in map(_ALL_OBJECTS.fullmatch, resources) if match]
        result[name] = sorted(set(resources))
    return result


def _implied(patterns: list[str], table: dict[str, str]) -> list[str]:
    """Return the actions that patterns imply, but do not match."""

    def matches(action: str) -> bool:
        return any(fnmatchcase(f"s3:{action}", pattern) for pattern in patterns)

    implied = (other for action in filter(matches, table) for other in table[action].split())
    return [f"s3:{action}" for action in implied if not matches(action)]


def as_list(value: Any) -> list[Any]:
    """Return the items of a policy's element, which may be a single one."""
    return value if isinstance(value, list) else [value]
