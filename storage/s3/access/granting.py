"""Determines the access control lists and owners of new buckets and objects."""

from __future__ import annotations

from collections.abc import Mapping

from storage.model.container import ContainerRecord
from storage.proxy.engine import Engine
from storage.s3.access.acl import ACL, ANONYMOUS_ID, Acl, adopted, format_acl, private
from storage.s3.access.acl_request import ACL_HEADERS, acl_of_headers
from storage.s3.access.authorization import Authorizer, Resource
from storage.s3.access.decision import (
    OWNERSHIP,
    PUBLIC_BLOCK,
    Ownership,
    PublicBlock,
    parse_public_block,
)
from storage.s3.access.gate import OBJECT_ACLS, ownership_of
from storage.s3.access.owner import canonical_id
from storage.s3.errors import S3Error
from storage.s3.request import Request
from storage.s3.settings import S3Settings

FULL_CONTROL_OF_BUCKET_OWNER = b"bucket-owner-full-control"
IGNORES_ACLS = "x-s3-ignores-acls"
"""Key in a bucket's metadata: while lists are disabled, those of uploads are dropped, not refused.

MinIO does that, so its clients may send them.
"""
WITHOUT_ACLS: Mapping[str, str] = {OWNERSHIP: Ownership.ENFORCED.value, IGNORES_ACLS: "1"}
"""The metadata of a bucket that treats lists as MinIO does."""
_CANNED = b"x-amz-acl"


class Granting:
    """Determines the access control list that a request sets.

    Args:
        engine: the store's engine.
        settings: the defaults for buckets.
        authorizer: decides whether a writer may share a new object; without it, nobody may.
    """

    def __init__(
        self, engine: Engine, settings: S3Settings, authorizer: Authorizer | None = None
    ) -> None:
        self._authorizer = authorizer
        self._engine = engine
        self._settings = settings

    def for_bucket(self, request: Request) -> dict[str, str]:
        """Return the metadata of a new bucket, as set by the request's headers.

        Raises:
            S3Error: InvalidArgument, InvalidRequest, UnresolvableGrantByEmailAddress, or
                InvalidBucketAclWithObjectOwnership.
        """
        owner = _writer(request, "")
        values: dict[str, str] = {}
        asked = request.header(b"x-amz-object-ownership")
        if asked:
            values[OWNERSHIP] = parse_ownership(asked).value
        elif self._settings.minio_compatibility:
            return values
        acl = acl_of_headers(request.headers, owner, owner)
        if acl is not None and not acl.is_default:
            if values.get(OWNERSHIP) == Ownership.ENFORCED.value:
                raise S3Error("InvalidBucketAclWithObjectOwnership")
            values[ACL] = format_acl(acl)
        return values

    async def for_object(
        self,
        request: Request,
        container: ContainerRecord,
        headers: Mapping[bytes, bytes] | None = None,
    ) -> dict[str, str]:
        """Return the system metadata for a new object's list; empty if the list is the default one.

        The first such list marks the bucket. In buckets without that mark, no request looks for
        lists of objects.

        Args:
            request: the request that creates the object, or begins its multipart upload.
            container: the bucket.
            headers: headers to use instead of the request's own, for forms.

        Raises:
            S3Error: AccessControlListNotSupported, AccessDenied if public lists are blocked or the
                writer lacks s3:PutObjectAcl, or an error in the headers.
        """
        headers = request.headers if headers is None else headers
        bucket_owner = canonical_id(container.account)
        has_headers = not headers.keys().isdisjoint(ACL_HEADERS)
        owner = _writer(request, bucket_owner)
        if not has_headers and owner == bucket_owner:
            return {}
        ownership = ownership_of(container, self._settings)
        if ownership is Ownership.ENFORCED:
            is_ignored = bool(container.values.get(IGNORES_ACLS))
            if has_headers and not is_ignored and not _grants_all_to_bucket_owner(headers):
                raise S3Error("AccessControlListNotSupported")
            return {}
        if ownership is Ownership.PREFERRED and _grants_all_to_bucket_owner(headers):
            owner = bucket_owner
        acl = acl_of_headers(headers, owner, bucket_owner) or private(owner)
        if any(grant.grantee not in (owner, bucket_owner) for grant in acl.grants):
            if self._authorizer is None:
                raise S3Error("AccessDenied")
            resource = Resource(container, request.bucket, request.key, is_new=True)
            await self._authorizer.authorize(request, "s3:PutObjectAcl", resource)
        return await self.keep_on_object(container, adopted(acl, bucket_owner))

    async def keep_on_object(self, container: ContainerRecord, acl: Acl) -> dict[str, str]:
        """Return the system metadata for an object's list, and mark the bucket.

        Raises:
            S3Error: AccessDenied, public lists are blocked.
        """
        refuse_public(acl, block_of(container))
        if acl == private(canonical_id(container.account)):
            return {}
        if not container.values.get(OBJECT_ACLS):
            await self._engine.update_container(
                container.account, container.name, {OBJECT_ACLS: "1"}
            )
        return {ACL: format_acl(acl)}


def parse_ownership(value: str) -> Ownership:
    """Return the ownership setting with a name.

    Raises:
        S3Error: InvalidArgument, there is none with this name.
    """
    try:
        return Ownership(value)
    except ValueError:
        raise S3Error(
            "InvalidArgument",
            f"Invalid x-amz-object-ownership header: {value}",
            ArgumentName="x-amz-object-ownership",
            ArgumentValue=value,
        ) from None


def block_of(container: ContainerRecord) -> PublicBlock:
    """Return a bucket's settings of "Block Public Access"."""
    return parse_public_block(container.values.get(PUBLIC_BLOCK, ""))


def refuse_public(acl: Acl, block: PublicBlock) -> None:
    """Check that a list may be set.

    Raises:
        S3Error: AccessDenied, the list is public, and public lists are blocked.
    """
    if block.acls and acl.is_public:
        raise S3Error("AccessDenied")


def _writer(request: Request, bucket_owner: str) -> str:
    """Return the owner of what a request creates. Resellers act for the bucket's owner."""
    identity = request.identity
    if identity is None:
        return ANONYMOUS_ID
    if identity.is_reseller_admin and bucket_owner:
        return bucket_owner
    return canonical_id(identity.account)


def _grants_all_to_bucket_owner(headers: Mapping[bytes, bytes]) -> bool:
    return headers.get(_CANNED) == FULL_CONTROL_OF_BUCKET_OWNER
