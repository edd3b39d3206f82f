"""Shows and sets what a bucket's policy allows without a key. Its other statements stay."""

from __future__ import annotations

import json
from typing import Any, Final

from atoll.aws.s3_client import RemoteS3Error
from atoll.errors import OperatorError
from storage.buckets.bucket import Bucket, root_of
from storage.s3.access.acl import ALL_USERS
from storage.s3.policy import ARN_PREFIX, decode_json
from storage.s3.policy.anonymous import ACTIONS, anonymous_statements, policy_document

PRIVATE: Final = "private"
CUSTOM: Final = "custom"
_BLOCK: Final = "PublicAccessBlockConfiguration"
_ACL_PERMISSIONS: Final = {"download": {"READ"}, "upload": {"WRITE"}, "public": {"READ", "WRITE"}}
_Statement = dict[str, Any]


async def read_access(bucket: Bucket, prefix: str = "") -> str:
    """Return `PRIVATE`, a name in `ACTIONS`, or `CUSTOM` for any other public access."""
    public = [one for one in _statements(await _policy(bucket)) if _is_public(one)]
    for access in ACTIONS:
        expected = _grants(anonymous_statements(bucket.name, access, prefix))
        if _grants(public) == expected or (prefix and _covered(public, bucket, prefix) == expected):
            return CUSTOM if await _acl_exceeds(bucket, access) else access
    return CUSTOM if public or await _is_reported_public(bucket) else PRIVATE


async def set_access(bucket: Bucket, access: str, prefix: str = "") -> None:
    """Replace the anonymous access to a bucket, or to a prefix. On cancel: repeat it.

    `PRIVATE` without a prefix removes every statement that allows everybody something.

    Raises:
        OperatorError: the bucket's ACL allows more, or a wider statement keeps a prefix public.
    """
    policy = await _policy(bucket)
    removes_all = access == PRIVATE and not prefix
    statements = []
    for statement in _statements(policy):
        if not _is_public(statement):
            statements.append(statement)
        elif not removes_all and (rest := _without(statement, bucket, prefix)):
            statements.append(rest)
    if access != PRIVATE:
        statements += anonymous_statements(bucket.name, access, prefix)
    if statements:
        # The policy's own version decides how its other statements are read.
        body = json.dumps(policy | {"Statement": statements}).encode()
        document = body if policy else policy_document(statements)
        await bucket.request("PUT", query={"policy": ""}, body=document)
    else:
        await bucket.request("DELETE", query={"policy": ""})
    if await (_is_reported_public(bucket) if removes_all else _acl_exceeds(bucket, access)):
        raise OperatorError(
            f"{bucket.name} is still public through its ACL; "
            f"run: aws s3api put-bucket-acl --acl private --bucket {bucket.name}"
        )
    if access == PRIVATE and (wider := _public_above(statements, f"{bucket.name}/{prefix}")):
        raise OperatorError(
            f"{bucket.name}/{prefix} is still public, because the policy opens {wider[0]}"
        )


async def _policy(bucket: Bucket) -> dict[str, Any]:
    stored = await bucket.subresource("policy")
    return {} if stored is None else dict(json.loads(decode_json(stored.body)))


async def _is_reported_public(bucket: Bucket) -> bool:
    status = await bucket.subresource("policyStatus")
    return status is not None and root_of(status, "PolicyStatus").value("IsPublic") == "true"


async def _acl_exceeds(bucket: Bucket, access: str) -> bool:
    """Return whether the bucket's ACL gives everybody more; False if the caller cannot tell."""
    try:
        acl = root_of(await bucket.request("GET", query={"acl": ""}), "AccessControlPolicy")
        permissions = {
            grant.value("Permission")
            for grant in acl.find("AccessControlList") or ()
            for grantee in grant.all("Grantee")
            if grantee.value("URI") == ALL_USERS
        }
        if permissions <= _ACL_PERMISSIONS.get(access, set()):
            return False
        block = await bucket.subresource("publicAccessBlock")
    except RemoteS3Error as error:
        if error.status != 403:
            raise
        return False
    return block is None or root_of(block, _BLOCK).value("IgnorePublicAcls") != "true"


def _statements(policy: dict[str, Any]) -> list[_Statement]:
    return _as_list(policy.get("Statement", []))


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _is_public(statement: _Statement) -> bool:
    principal = statement.get("Principal", {})
    names = principal.get("AWS", []) if isinstance(principal, dict) else principal
    return statement["Effect"] == "Allow" and "*" in _as_list(names)


def _without(statement: _Statement, bucket: Bucket, prefix: str) -> _Statement | None:
    """Return what a public statement allows besides the access to a prefix, if anything."""
    # MinIO's client merges the listings of several prefixes into one statement.
    condition = statement.get("Condition", {})
    listed = _as_list(condition.get("StringEquals", {}).get("s3:prefix", []))
    if prefix and prefix in listed and (others := [one for one in listed if one != prefix]):
        narrowed = {"StringEquals": condition["StringEquals"] | {"s3:prefix": others}}
        return statement | {"Condition": condition | narrowed}
    resources = _as_list(statement.get("Resource", []))
    for own in anonymous_statements(bucket.name, "public", prefix):
        if statement.get("Condition") == own.get("Condition") and own["Resource"][0] in resources:
            resources = [one for one in resources if one != own["Resource"][0]]
            if not resources:
                return None
            statement = statement | {"Resource": resources}
    return statement


def _grants(statements: list[_Statement]) -> set[tuple[str, str, str]]:
    """Return each allowed action, with its resource and condition."""
    return {
        (action, resource.removeprefix(ARN_PREFIX), json.dumps(statement.get("Condition")))
        for statement in statements
        for action in _as_list(statement.get("Action", "*"))
        for resource in _as_list(statement.get("Resource", "*"))
    }


def _public_above(statements: list[_Statement], path: str) -> list[str]:
    """Return the public resources that contain all objects whose paths begin with `path`."""
    grants = _grants([one for one in statements if _is_public(one)])
    return sorted(one for _, one, _ in grants if one.endswith("*") and path.startswith(one[:-1]))


def _covered(
    statements: list[_Statement], bucket: Bucket, prefix: str
) -> set[tuple[str, str, str]]:
    return _grants(statements) & _grants(anonymous_statements(bucket.name, "public", prefix))
