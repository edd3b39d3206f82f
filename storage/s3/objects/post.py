"""PostObject: an upload by a browser's form, with a signed policy."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import parse_qsl, quote, urlencode, urlsplit, urlunsplit

from atoll.aws.xml import XmlError, parse
from atoll.aws.xml import document as xml_document
from atoll.world import wall_s
from storage.model.object import ObjectRecord
from storage.s3.access.authentication import find_key
from storage.s3.access.authorization import Resource
from storage.s3.access.granting import Granting
from storage.s3.addressing import Address
from storage.s3.attributes.headers import quoted_etag
from storage.s3.attributes.new import new_attributes
from storage.s3.attributes.tags import TAGS, format_stored, parse_xml
from storage.s3.attributes.versions import versioning_of
from storage.s3.cors import let_page_read
from storage.s3.errors import Header, S3Error
from storage.s3.objects.encryption import Encryption
from storage.s3.objects.key_limits import check_key
from storage.s3.objects.lock_rights import authorize_lock
from storage.s3.objects.multipart import object_location
from storage.s3.objects.post_form import Form, read_form
from storage.s3.objects.write import written_headers
from storage.s3.operations import Level
from storage.s3.replication.pending import pending
from storage.s3.request import Request
from storage.s3.response import XML, Response
from storage.s3.routes import Handler
from storage.s3.services import Services
from storage.s3.signing.post_claim import read_post_claim
from storage.s3.signing.post_policy import PostPolicy, read_policy

_KEPT_HEADERS = frozenset((b"host", b"origin", b"referer", b"user-agent"))
"""The request's own headers that policies can refer to, besides those in the form."""
_STATUSES = ("200", "201", "204")


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    return {"PostObject": Posts(services).create}


class Posts:
    """Stores the files of forms.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._keys = services.keys
        self._sessions = services.sessions
        self._names = services.names
        self._authorizer = services.authorizer
        self._clock = services.world.clock
        self._settings = services.settings
        self._configurations = services.configurations
        self._encryption = Encryption(services)
        self._granting = Granting(services.engine, services.settings, services.authorizer)

    async def create(self, request: Request) -> Response:
        """PostObject. On cancel: the outcome is unknown, but the object is never incomplete."""
        form = await read_form(request)
        policy = await self._admit(request, form)
        key = request.key
        headers = request.headers
        now_s = wall_s(self._clock)
        given = new_attributes(headers, request.existing, now_s)
        acl = await self._granting.for_object(request, request.existing, headers)
        tagging = {TAGS: format_stored(request.tags)} if request.tags else {}
        given = given._replace(system={**given.system, **acl, **tagging})
        status = await pending(self._configurations, request.existing, key, given)
        given = given._replace(system={**given.system, **status})
        etag = form.file.expect(headers, policy)
        sealing = await self._encryption.of_new(request)
        upload = sealing.take(given, form.file, None, etag)
        record = await self._engine.put_object(
            request.existing,
            key,
            upload.attributes,
            upload.body,
            etag=upload.etag,
            versioned=versioning_of(request.existing),
        )
        request.more_headers += sealing.headers
        return _answer(request, form.fields, record)

    async def _admit(self, request: Request, form: Form) -> PostPolicy | None:
        """Authenticate the signer of a form, and check the form against its policy and permissions.

        Raises:
            S3Error: the signature or the policy is invalid, or the upload is not permitted.
        """
        fields = form.fields
        if "x-minio-fanout-list" in fields:
            raise S3Error("NotImplemented", "The field x-minio-fanout-list is not supported.")
        key = self._settings.stored_key(_key(fields))
        claim = read_post_claim(fields, allow_v2=self._settings.signature_v2)
        policy = None
        if claim is not None:
            found = await find_key(self._keys, self._sessions, claim.access_key, claim.token)
            claim.check_terms(self._settings.aws_region.required)
            claim.check_signature(found.secret)
            request.access_key, request.claim, request.identity = found, claim, found.identity
            request.scope["atoll"]["user"] = found.identity.user
            policy = read_policy(claim.policy)
            policy.check(fields, request.bucket, int(wall_s(self._clock)))
        request.headers = {
            name: value for name, value in request.headers.items() if name in _KEPT_HEADERS
        } | form.headers
        request.address = Address(Level.OBJECT, request.bucket, key)
        request.container = await self._names.find(request.bucket, request.identity)
        await let_page_read(request, self._configurations)
        request.tags = _tags(fields)
        resource = Resource(request.existing, request.bucket, request.key)
        await self._authorizer.authorize(request, "s3:PutObject", resource)
        await authorize_lock(self._authorizer, request)
        return policy


def _key(fields: Mapping[str, str]) -> str:
    key = fields.get("key", "")
    if not key:
        text = (
            "Bucket POST must contain a field named 'key'.  If it is specified, please check the "
            "order of the fields."
        )
        raise S3Error("InvalidArgument", text, ArgumentName="key", ArgumentValue="")
    check_key(key)
    return key


def _tags(fields: Mapping[str, str]) -> dict[str, str]:
    document = fields.get("tagging")
    if not document:
        return {}
    try:
        return parse_xml(parse(document.encode(), "Tagging"))
    except XmlError as error:
        raise S3Error("MalformedXML") from error


def _answer(request: Request, fields: Mapping[str, str], record: ObjectRecord) -> Response:
    headers = written_headers(request, record)
    redirect = _redirect(fields, request.bucket, record)
    if redirect is not None:
        return Response(303, [*headers, (b"Location", redirect)])
    location = object_location(request)
    headers.append((b"Location", location.encode("ascii")))
    status = fields.get("success_action_status", "")
    if status != "201":
        return Response(int(status) if status in _STATUSES else 204, headers)
    content = (
        ("Location", location),
        ("Bucket", request.bucket),
        ("Key", request.key),
        ("ETag", quoted_etag(record)),
    )
    more: list[Header] = [XML, *headers]
    return Response(201, more, xml_document("PostResponse", content, namespace=""))


def _redirect(fields: Mapping[str, str], bucket: str, record: ObjectRecord) -> bytes | None:
    """Return the form's redirect URL with details of the object added, or None if it has none."""
    url = fields.get("success_action_redirect") or fields.get("redirect") or ""
    try:
        parts = urlsplit(url)
    except ValueError:
        return None
    if parts.scheme not in ("http", "https") or not parts.netloc or not url.isascii():
        return None
    query = parse_qsl(parts.query, keep_blank_values=True)
    query += (("bucket", bucket), ("key", record.name), ("etag", quoted_etag(record)))
    target = urlunsplit(parts._replace(query=urlencode(query, quote_via=quote)))
    return target.encode("ascii") if target.isprintable() else None
