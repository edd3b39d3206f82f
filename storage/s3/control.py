"""S3 Control (version 2018-08-20): its three operations on the tags of buckets.

Clients put the account's id before the endpoint's host name, so the host never names a bucket here.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote

from atoll.aws import query, xml
from atoll.http.admission import RETRY_AFTER, SHED
from atoll.http.asgi import Receive, Scope, Send
from atoll.log import request_id
from storage.model.errors import StoreError
from storage.s3.access.audit import audit_bucket_request
from storage.s3.access.authentication import Authentication
from storage.s3.access.authorization import Resource
from storage.s3.access.condition_keys import bucket_tag_keys
from storage.s3.access.owner import check_owner
from storage.s3.addressing import Address
from storage.s3.attributes.tags import check, parse_tags, to_xml
from storage.s3.documents import parse_document, read_body
from storage.s3.errors import S3Error
from storage.s3.ids import RequestIds
from storage.s3.names import missing_bucket
from storage.s3.operations import Level, Operation, Variant
from storage.s3.parameters import Parameters
from storage.s3.policy import ARN_PREFIX
from storage.s3.request import Request
from storage.s3.response import XML, Response, of_store_error
from storage.s3.services import Services
from storage.s3.subresources.tagging import COUNT_MAX, TAGGING, parse_tagging

PREFIX: Final = b"/v20180820/"
ACCOUNT_HEADER: Final = b"x-amz-account-id"
_TAGS_PATH: Final = PREFIX + b"tags/"
_OPERATIONS: Final = {
    "GET": "ListTagsForResource",
    "POST": "TagResource",
    "DELETE": "UntagResource",
}


class S3Control:
    """The ASGI application."""

    def __init__(self, services: Services, authentication: Authentication, ids: RequestIds) -> None:
        self._services = services
        self._authentication = authentication
        self._ids = ids

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. On cancel: the bucket has either its old or its new tags."""
        request = Request(scope, receive, send, self._ids)
        request_id.set(request.id)
        scope["atoll"] = {"request_id": request.id}
        response: Response | None = None
        try:
            response = await self._respond(request)
        except S3Error as error:
            response = _error_response(error, request)
        except StoreError as error:
            response = _error_response(of_store_error(error, request.bucket, ""), request)
        finally:
            audit_bucket_request(request, response)
        await request.respond(response)

    async def _respond(self, request: Request) -> Response:
        if SHED in request.scope:
            raise S3Error("SlowDown", headers=(RETRY_AFTER,))
        await self._authentication.identify(request)
        request.scope["atoll"]["key"] = request.access_key  # the worker records its last use
        name = _OPERATIONS.get(request.method)
        if name is None or not request.raw_path.startswith(_TAGS_PATH):
            raise S3Error("NotImplemented", "S3 Control supports only the tags of buckets here.")
        action = f"s3:{name}"
        request.operation = Operation(
            name, request.method, Level.BUCKET, "", Variant.PLAIN, action, action, 2
        )
        await self._find_bucket(request)
        added: Mapping[str, str] = {}
        removed: list[str] = []
        if name == "TagResource":
            added = await self._read_tags(request)
            request.document_keys = bucket_tag_keys(added)
        elif name == "UntagResource":
            removed = [v for key, v in Parameters(request.query_string).pairs if key == "tagKeys"]
            if not removed:
                raise S3Error("InvalidRequest", "The request must contain tagKeys.")
            request.document_keys = {"aws:tagkeys": removed}
        bucket, configurations = request.existing, self._services.configurations
        await self._services.authorizer.authorize(request, action, Resource(bucket, request.bucket))
        stored = await configurations.get(bucket, TAGGING.name, parse_tagging) or {}
        if name == "ListTagsForResource":
            entries = [("Tag", (("Key", k), ("Value", v))) for k, v in sorted(stored.items())]
            body = xml.document(
                f"{name}Result", [("Tags", entries)], namespace=xml.CONTROL_NAMESPACE
            )
            return Response(200, [XML], body)
        tags = {key: value for key, value in {**stored, **added}.items() if key not in removed}
        if check(tags, COUNT_MAX):
            await configurations.put(bucket, TAGGING.name, xml.document("Tagging", to_xml(tags)))
        else:
            await configurations.delete(bucket, TAGGING.name)
        return Response(204)

    async def _find_bucket(self, request: Request) -> None:
        arn = unquote(request.raw_path.removeprefix(_TAGS_PATH).decode("latin-1"))
        name = arn.removeprefix(ARN_PREFIX)
        if name == arn or not name or "/" in name:
            raise S3Error("InvalidRequest", f"The resource must be a bucket: {ARN_PREFIX}NAME.")
        request.address = Address(Level.BUCKET, name, "")
        request.container = await self._services.names.find(
            name, request.identity, for_object=False
        )
        if request.container is None:
            raise missing_bucket(name)
        check_owner(request.container, request.headers[ACCOUNT_HEADER])

    async def _read_tags(self, request: Request) -> Mapping[str, str]:
        data = await read_body(request, self._services.settings.document_bytes_max)
        tags = parse_document(data, "TagResourceRequest").find("Tags")
        if tags is None:
            raise S3Error("MalformedXML")
        return parse_tags(tags, COUNT_MAX)


def _error_response(error: S3Error, request: Request) -> Response:
    request.scope["atoll"]["error_code"] = error.code
    fields = query.error_fields(error.status, error.code, error.message)
    return Response(
        error.status, [XML, *error.headers], query.error_document(fields, request.id, "")
    )
