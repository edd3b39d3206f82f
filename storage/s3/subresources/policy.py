"""Policies of buckets: PutBucketPolicy and related operations, and GetBucketPolicyStatus."""

from __future__ import annotations

from collections.abc import Mapping

from storage.model.features import REPEATED_SIDS
from storage.s3.access.gate import POLICY, bucket_acl, read_policy
from storage.s3.access.granting import block_of
from storage.s3.access.publication import READ_ACL, is_blocked, statements_of_acl
from storage.s3.access.publisher import Publisher
from storage.s3.documents import read_body
from storage.s3.errors import S3Error
from storage.s3.policy import Kind, PolicyError, decode_json, is_public, parse_new_policy
from storage.s3.request import Request
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

_JSON = (b"Content-Type", b"application/json")


class BucketPolicies:
    """Handles requests for a bucket's policy.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._configurations = services.configurations
        self._engine = services.engine
        self._publisher = Publisher(services.engine, services.configurations)
        self._is_like_minio = services.settings.minio_compatibility
        self._size_bytes_max = services.settings.document_bytes_max

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by operation."""
        return {
            "GetBucketPolicy": self.get,
            "PutBucketPolicy": self.put,
            "DeleteBucketPolicy": self.delete,
            "GetBucketPolicyStatus": self.status,
        }

    async def get(self, request: Request) -> Response:
        """GetBucketPolicy."""
        policy = await self._publisher.policy(request.existing)
        if policy is None:
            raise S3Error("NoSuchBucketPolicy", BucketName=request.bucket)
        return Response(200, [_JSON], policy)

    async def put(self, request: Request) -> Response:
        """PutBucketPolicy."""
        data = await read_body(request, self._size_bytes_max)
        try:
            text = decode_json(data)
            policy = parse_new_policy(
                text,
                Kind.BUCKET,
                request.bucket,
                repeats_sids=self._engine.features.is_active(REPEATED_SIDS),
                is_like_minio=self._is_like_minio,
            )
        except UnicodeDecodeError:
            raise S3Error("MalformedPolicy") from None
        except PolicyError as error:
            raise S3Error("MalformedPolicy", str(error)) from None
        if block_of(request.existing).policy and is_public(policy):
            raise S3Error("AccessDenied")
        await self._publisher.put_policy(request.existing, text.encode())
        return Response(204)

    async def delete(self, request: Request) -> Response:
        """DeleteBucketPolicy. It is no error if there is none."""
        await self._publisher.delete_policy(request.existing)
        return Response(204)

    async def status(self, request: Request) -> Response:
        """GetBucketPolicyStatus: whether a policy or access control list makes the bucket public.

        AWS returns no status for a bucket without a policy. Ceph and MinIO do, and clients accept
        it.
        """
        container = request.existing
        policy = await self._configurations.get(container, POLICY, read_policy)
        by_list = bucket_acl(container).is_public and not block_of(container).ignore_acls
        by_swift = statements_of_acl(container.name, container.values.get(READ_ACL, ""))
        by_list = by_list or (bool(by_swift) and not is_blocked(container))
        is_open = by_list or (policy is not None and is_public(policy))
        return document("PolicyStatus", (("IsPublic", is_open),))
