"""Determines the storage policy of a new bucket from the request's region and storage class.

There is only one region. But clients can choose the storage policy, either with the location
constraint, as with Ceph's gateway ("REGION:NAME", or only the name), or with the request's storage
class. A name is that of a policy, or of a storage class that is mapped to a policy.
"""

from __future__ import annotations

from typing import TypeGuard

from atoll.aws.regions import Region
from atoll.http.asgi import Scope
from storage.model.policies import Policies, Policy
from storage.s3.errors import S3Error

_ALIASES = {"EU": "eu-west-1"}


def choose_region(policies: Policies, region: Region, constraint: str, scope: Scope) -> str:
    """Return the name of the region that a new bucket reports as its location."""
    name = constraint.partition(":")[0]
    name = _ALIASES.get(name, name)
    return name if region.is_called(name, scope) and not policies.find(constraint) else region.name


def choose_policy(
    policies: Policies, region: str, constraint: str, storage_class: str
) -> int | None:
    """Return the number of the requested storage policy, or None.

    Args:
        policies: the cluster's policies.
        region: the result of `choose_region`.
        constraint: the location constraint; may be empty.
        storage_class: the storage class of the request; may be empty.

    Raises:
        S3Error: InvalidLocationConstraint, or InvalidStorageClass: the name is unknown.
    """
    asked, _, name = constraint.partition(":")
    if asked and not name and _ALIASES.get(asked, asked) != region:
        asked, name = "", asked
    if _ALIASES.get(asked, asked) not in ("", region):
        raise S3Error("InvalidLocationConstraint", LocationConstraint=constraint)
    if name:
        policy = policies.find(name) or policies.of_storage_class(name)
        if not _is_open(policy):
            raise S3Error("InvalidLocationConstraint", LocationConstraint=constraint)
        return policy.number
    if not storage_class:
        return None
    policy = policies.of_storage_class(storage_class)
    if not _is_open(policy):
        raise S3Error("InvalidStorageClass", StorageClassRequested=storage_class)
    return policy.number


def _is_open(policy: Policy | None) -> TypeGuard[Policy]:
    return policy is not None and not policy.is_deprecated
