"""Buckets: create, head, delete, location, and the list of the caller's own."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import partial

import trio

from atoll.aws.xml import document as xml_document
from storage.auth.authenticator import Identity
from storage.model.container import ContainerRecord
from storage.model.dates import iso
from storage.model.errors import (
    AccountMissingError,
    ContainerMissingError,
    ContainerNotEmptyError,
)
from storage.model.features import BUCKET_IDS
from storage.model.listing import Entry, Query
from storage.model.reserved import parts_name
from storage.proxy.hidden_containers import purge_bucket, purge_hidden
from storage.s3.access.acl import ACL
from storage.s3.access.authorization import Resource
from storage.s3.access.condition_keys import LOCATION, bucket_tag_keys
from storage.s3.access.granting import WITHOUT_ACLS, Granting
from storage.s3.access.owner import owner_content
from storage.s3.attributes.new import STORAGE_CLASSES
from storage.s3.attributes.tags import parse_tags, to_xml
from storage.s3.attributes.versions import refuse_versions_with_sync
from storage.s3.bucket_defaults import BucketDefaults
from storage.s3.bucket_details import usage_headers
from storage.s3.documents import allow_only, parse_document, read_body
from storage.s3.errors import S3Error
from storage.s3.extensions import refuse_forced_deletion
from storage.s3.locations import choose_policy, choose_region
from storage.s3.marks import OBJECT_LOCK, ON, REGION, VERSIONING
from storage.s3.names import is_addressable, is_bucket_name, is_marked
from storage.s3.request import Request
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services
from storage.s3.subresources.tagging import COUNT_MAX as TAGS_MAX
from storage.s3.subresources.tagging import TAGGING

CLASSIC_REGION = "us-east-1"
"""The region in which it is no error to create a bucket that the caller already has."""

BUCKETS_PAGE_MAX = 10_000
FILTERED_PAGE_SIZE = 1000
"""How many names are read at once for a caller who may see only some of them."""
ROOM_ATTEMPTS_MAX = 6
"""How often creating a bucket is tried again while others take the last free places."""
ROOM_PAUSE_S = 0.05


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    buckets = Buckets(services)
    return {
        "ListBuckets": buckets.list_own,
        "CreateBucket": buckets.create,
        "HeadBucket": buckets.head,
        "DeleteBucket": buckets.delete,
        "GetBucketLocation": buckets.location,
    }


class Buckets:
    """Handles requests for buckets.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._names = services.names
        self._authorizer = services.authorizer
        self._configurations = services.configurations
        self._granting = Granting(services.engine, services.settings)
        self._settings = services.settings
        self._defaults = BucketDefaults(services.engine, services.settings.keep_deleted_days)
        self._accepts_any_class = services.accepts_any_class
        self._random = services.world.random

    async def list_own(self, request: Request) -> Response:
        """ListBuckets: the buckets of the caller's account, or those that the caller may use."""
        identity = _known(request)
        sees_all = await self._is_allowed(request, "s3:ListAllMyBuckets", Resource())
        if not (sees_all or self._settings.minio_compatibility):
            raise S3Error("AccessDenied")
        parameters = request.parameters
        limit = parameters.integer("max-buckets", BUCKETS_PAGE_MAX, 1, BUCKETS_PAGE_MAX)
        prefix = parameters.text("prefix")
        region = parameters.text("bucket-region")
        marker = parameters.text("continuation-token")
        found: list[ContainerRecord] = []
        while len(found) <= limit:
            page_size = limit + 1 - len(found) if sees_all else FILTERED_PAGE_SIZE
            query = Query(limit=page_size, marker=marker, prefix=prefix)
            entries = await self._containers(identity.account, query)
            for entry in entries:
                if not (sees_all or await self._may_use(request, entry.name)):
                    continue
                record = await self._visible(entry.name, identity)
                if record is not None and region in ("", self._region(record)):
                    found.append(record)
            if len(entries) < query.limit:
                break
            marker = entries[-1].name
        if not (sees_all or found or prefix or region or "continuation-token" in parameters):
            raise S3Error("AccessDenied")  # as at MinIO, for a user without any bucket
        more = len(found) > limit
        found = found[:limit]
        shown = [
            (
                "Bucket",
                (
                    ("Name", one.name),
                    ("CreationDate", iso(one.written)),
                    ("BucketRegion", self._region(one)),
                ),
            )
            for one in found
        ]
        return document(
            "ListAllMyBucketsResult",
            (
                ("Owner", owner_content(identity.account)),
                ("Buckets", shown),
                ("ContinuationToken", found[-1].name if more else None),
                ("Prefix", prefix or None),
            ),
        )

    async def _may_use(self, request: Request, name: str) -> bool:
        """Return whether the caller's own policies let them list or locate a bucket.

        The bucket's policy is left out, as at MinIO, so that public buckets do not appear.
        """
        await trio.lowlevel.checkpoint()  # thousands of decisions would delay other requests
        request.document_keys = {"s3:delimiter": ("/",)}
        bucket = Resource(bucket=name, prefix="")
        may_list = await self._is_allowed(request, "s3:ListBucket", bucket)
        return may_list or await self._is_allowed(request, "s3:GetBucketLocation", bucket)

    async def _is_allowed(self, request: Request, action: str, resource: Resource) -> bool:
        try:
            await self._authorizer.authorize(request, action, resource)
        except S3Error as error:
            if error.code != "AccessDenied":
                raise
            return False
        return True

    async def _containers(self, account: str, query: Query) -> list[Entry]:
        try:
            return await self._engine.list_containers(account, query)
        except AccountMissingError:
            return []

    async def _visible(self, name: str, identity: Identity) -> ContainerRecord | None:
        """Return a container if S3 clients can find it under its name."""
        if not is_addressable(name):
            return None
        record = await self._engine.container(identity.account, name)
        if record is None or is_marked(record):
            return record
        return None if await self._names.is_others(name, identity.account) else record

    async def create(self, request: Request) -> Response:
        """CreateBucket."""
        identity, name = _known(request), request.bucket
        if not is_bucket_name(name):
            raise S3Error("InvalidBucketName", BucketName=name)
        constraint, tags = await self._asked(request)
        location = {LOCATION: (constraint,)} if constraint else {}
        request.document_keys = {**location, **bucket_tag_keys(tags)}
        await self._authorizer.authorize(request, "s3:CreateBucket", Resource(bucket=name))
        policies = self._engine.policies
        region = choose_region(policies, self._settings.aws_region, constraint, request.scope)
        storage_class = request.header(b"x-amz-storage-class")
        is_unmapped = storage_class in STORAGE_CLASSES and not policies.of_storage_class(
            storage_class
        )
        if is_unmapped and self._accepts_any_class:
            storage_class = ""
        policy = choose_policy(policies, region, constraint, storage_class)
        values = {REGION: region, **self._granting.for_bucket(request)}
        if ACL in values:
            await self._authorizer.authorize(request, "s3:PutBucketAcl", Resource(bucket=name))
        if request.header(b"x-amz-bucket-object-lock-enabled").lower() == "true":
            values |= {OBJECT_LOCK: ON, VERSIONING: ON}
        if not await self.add(identity, name, values, policy):
            bucket = await self._engine.container(identity.account, name)
            lacks_lock = OBJECT_LOCK in values and not (bucket and OBJECT_LOCK in bucket.values)
            if region != CLASSIC_REGION or self._settings.minio_compatibility or lacks_lock:
                raise S3Error("BucketAlreadyOwnedByYou", BucketName=name)
        elif tags:
            await self._tag(identity.account, name, tags)
        return _created(name)

    async def add(
        self, identity: Identity, name: str, values: Mapping[str, str], policy: int | None = None
    ) -> bool:
        """Create a bucket; return False if its account has it already. On cancel: repeat it.

        Raises:
            S3Error: BucketAlreadyExists, InvalidBucketState, OperationAborted or TooManyBuckets.
        """
        held = await self._engine.container(identity.account, name)
        # A bucket of a deleted account is created again, and so is the account, to stop the reaper.
        if held and is_marked(held) and await self._engine.account_record(identity.account):
            return False
        if await self._names.is_others(name, identity.account):
            raise S3Error("BucketAlreadyExists", BucketName=name)
        if held is None and not self._engine.features.is_active(BUCKET_IDS):
            # It would inherit the container of an earlier bucket's parts, and so their policy.
            await purge_hidden(self._engine, identity.account, parts_name(name, ""))
        if held is None and self._settings.minio_compatibility:
            values = {**WITHOUT_ACLS, **values}
        if held is None:
            values = {**self._defaults.values, **values}
        created = await self._make(identity.account, name, values, policy)
        if created:
            await self._defaults.add_rule(identity.account, name)
        try:
            await self._names.take(name, identity.account, identity.user)
        except S3Error:
            # A concurrent request of the same account may have acknowledged this bucket.
            if created and await self._names.claim_of(name, identity.account) is None:
                await self._take_back(identity.account, name)
            raise
        return True

    async def _tag(self, account: str, name: str, tags: Mapping[str, str]) -> None:
        record = await self._engine.container(account, name)
        if record is not None:
            tagging = xml_document("Tagging", to_xml(tags))
            await self._configurations.put(record, TAGGING.name, tagging)

    async def _make(
        self, account: str, name: str, values: Mapping[str, str], policy: int | None
    ) -> bool:
        """Create a container, or mark an existing one; return whether it is new.

        Other requests may create buckets at the same time. A request that then finds too many
        buckets deletes its own, and tries again a little later, because the others may have done
        the same.

        Raises:
            S3Error: InvalidBucketState or TooManyBuckets.
        """
        check = partial(refuse_versions_with_sync, values)
        for attempt in range(ROOM_ATTEMPTS_MAX):
            is_new = await self._engine.container(account, name) is None
            if is_new and await self._count(account) >= self._settings.buckets_max:
                break
            created = await self._engine.create_container(account, name, values, policy, check)
            if not created or await self._count(account) <= self._settings.buckets_max:
                return created
            await self._take_back(account, name)
            await trio.sleep(self._random.random() * ROOM_PAUSE_S * 2**attempt)
        raise S3Error("TooManyBuckets")

    async def _count(self, account: str) -> int:
        found = await self._engine.account(account, with_refunds=False)
        return 0 if found is None else found[1].rows

    async def _take_back(self, account: str, name: str) -> None:
        """Delete a container that was created in vain, unless another request uses it by now."""
        with suppress(ContainerMissingError, ContainerNotEmptyError):
            await self._engine.delete_container(account, name, lambda held: not is_marked(held))

    async def _asked(self, request: Request) -> tuple[str, Mapping[str, str]]:
        """Return the requested location constraint of a new bucket, and its tags."""
        data = await read_body(request, self._settings.document_bytes_max)
        if not data.strip():
            return "", {}
        configuration = parse_document(data, "CreateBucketConfiguration")
        if any(child.name in ("Location", "Bucket") for child in configuration):
            raise S3Error("NotImplemented", "There are no directory buckets.")
        allow_only(configuration, "LocationConstraint", "Tags")
        tags = configuration.find("Tags")
        given = {} if tags is None else parse_tags(tags, TAGS_MAX)
        return configuration.value("LocationConstraint") or "", given

    async def head(self, request: Request) -> Response:
        """HeadBucket."""
        region = self._region(request.existing).encode("ascii")
        return Response(
            200,
            [
                (b"Content-Type", b"application/xml"),
                (b"x-amz-bucket-region", region),
                (b"x-amz-access-point-alias", b"false"),
                *await usage_headers(self._engine, request),
            ],
        )

    async def delete(self, request: Request) -> Response:
        """DeleteBucket, together with its hidden containers. Open uploads do not prevent it.

        The claim on the name is released last, so that until then nobody else can take the name. A
        claim without a container is known to be invalid.
        """
        record = request.existing
        claim = await self._names.claim_of(record.name, record.account)
        try:
            await self._engine.delete_container(
                record.account, record.name, record.is_same_generation
            )
        except ContainerNotEmptyError:
            refuse_forced_deletion(request)
            raise
        await purge_bucket(self._engine, record)
        if claim is not None:
            await self._names.release(record.name, claim)
        return Response(204)

    async def location(self, request: Request) -> Response:
        """GetBucketLocation: nothing stands for us-east-1."""
        region = self._region(request.existing)
        return document("LocationConstraint", "" if region == CLASSIC_REGION else region)

    def _region(self, record: ContainerRecord) -> str:
        return record.values.get(REGION, self._settings.region)


def _known(request: Request) -> Identity:
    """Return the caller's identity.

    Raises:
        S3Error: AccessDenied, the caller is anonymous.
    """
    if request.identity is None:
        raise S3Error("AccessDenied")
    return request.identity


def _created(name: str) -> Response:
    return Response(200, [(b"Location", f"/{name}".encode())])
