"""Access control lists of buckets and objects: the sub-resource `acl`."""

from __future__ import annotations

from collections.abc import Mapping

from storage.model.errors import ObjectMissingError
from storage.model.object import ObjectRecord
from storage.proxy.engine import Attributes
from storage.s3.access.acl import ACL, Acl, format_acl
from storage.s3.access.acl_request import acl_of_headers, acl_of_xml, acl_to_xml
from storage.s3.access.decision import Ownership
from storage.s3.access.gate import bucket_acl, object_acl, ownership_of
from storage.s3.access.granting import IGNORES_ACLS, Granting, block_of, refuse_public
from storage.s3.access.owner import canonical_id, display_name
from storage.s3.attributes.versions import asked_version, version_headers
from storage.s3.documents import parse_document, read_body
from storage.s3.errors import S3Error
from storage.s3.objects.finding import Finder
from storage.s3.request import Request
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

_ROOT = "AccessControlPolicy"


class Acls:
    """Handles requests for access control lists.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._settings = services.settings
        self._granting = Granting(services.engine, services.settings)
        self._finder = Finder(services)

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by operation."""
        return {
            "GetBucketAcl": self.get_buckets,
            "PutBucketAcl": self.put_buckets,
            "GetObjectAcl": self.get_objects,
            "PutObjectAcl": self.put_objects,
        }

    async def get_buckets(self, request: Request) -> Response:
        """GetBucketAcl."""
        return document(_ROOT, acl_to_xml(bucket_acl(request.existing), _names(request)))

    async def put_buckets(self, request: Request) -> Response:
        """PutBucketAcl."""
        container = request.existing
        acl = await self._asked(request, canonical_id(container.account))
        refuse_public(acl, block_of(container))
        values = {ACL: "" if acl.is_default else format_acl(acl)}
        await self._engine.update_container(
            container.account, container.name, values, container.is_same_generation
        )
        return Response(200)

    async def get_objects(self, request: Request) -> Response:
        """GetObjectAcl."""
        record = await self._finder.find(request)
        acl = object_acl(request.existing, record)
        content = acl_to_xml(acl, _names(request))
        return document(_ROOT, content, *version_headers(request, record))

    async def put_objects(self, request: Request) -> Response:
        """PutObjectAcl."""
        container = request.existing
        owner = object_acl(container, await self._finder.find(request)).owner
        acl = await self._asked(request, owner)
        kept = await self._granting.keep_on_object(container, acl)

        def change(record: ObjectRecord) -> Attributes:
            if object_acl(container, record).owner != owner:
                raise ObjectMissingError(record.name)  # another object replaced it meanwhile
            system = {name: value for name, value in record.system.items() if name != ACL}
            return Attributes(record.content_type, record.metadata, system | kept)

        version = asked_version(request)
        try:
            record = await self._engine.amend_object(container, request.key, change, version)
        except ObjectMissingError:
            raise await self._finder.absent_to_change(request) from None
        return Response(200, version_headers(request, record))

    async def _asked(self, request: Request, owner: str) -> Acl:
        """Return the access control list in a request's headers or body.

        Raises:
            S3Error: AccessControlListNotSupported if the bucket does not use lists,
                NotImplemented if it ignores them and the list is not the default one,
                MissingSecurityHeader if there is no list, UnexpectedContent if there are two, or an
                error in the list.
        """
        container = request.existing
        acl = acl_of_headers(request.headers, owner, canonical_id(container.account))
        body = await read_body(request, self._settings.document_bytes_max)
        if acl is not None and body:
            raise S3Error("UnexpectedContent")
        if acl is None and not body:
            raise S3Error("MissingSecurityHeader", MissingHeaderName="x-amz-acl")
        is_disabled = ownership_of(container, self._settings) is Ownership.ENFORCED
        if is_disabled and not container.values.get(IGNORES_ACLS):
            raise S3Error("AccessControlListNotSupported")
        acl = acl or acl_of_xml(parse_document(body, _ROOT), owner)
        if is_disabled and not acl.is_default:
            raise S3Error(
                "NotImplemented",
                "This bucket ignores ACLs. Use a bucket policy, or set its object ownership to "
                "ObjectWriter.",
            )
        return acl


def _names(request: Request) -> dict[str, str]:
    """Return the known display names: those of the bucket's owner and of the caller."""
    accounts = [request.existing.account]
    if request.identity is not None:
        accounts.append(request.identity.account)
    return {canonical_id(account): display_name(account) for account in accounts}
