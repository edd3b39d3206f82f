"""The ASGI application: authenticates, authorizes and routes requests, and sends errors."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

import trio

from atoll.cohort import keep_step
from atoll.features import FeatureUnavailableError
from atoll.http.admission import RETRY_AFTER, SHED
from atoll.http.asgi import Receive, Scope, Send
from atoll.http.majority import MAJORITY_BYTES
from atoll.log import get_logger, request_id
from atoll.world import World
from storage.auth.keys import Keys, NoSessions, Sessions, TokenKeys
from storage.model.container import ContainerRecord
from storage.model.errors import OUTAGES, StoreError, StoreFullError
from storage.model.event import Occasion, occasion
from storage.placement.epochs import Epochs
from storage.proxy.agreement.request_scope import RequestScope, request_scope
from storage.proxy.engine import Engine
from storage.proxy.multipart.multipart import Multipart
from storage.proxy.registers.reachable import for_reader
from storage.ratelimit.limits import RateLimits
from storage.s3 import bucket_status, buckets, listing
from storage.s3.access.audit import audit_bucket_request
from storage.s3.access.authentication import Authentication
from storage.s3.access.authorization import Authorizer, Resource
from storage.s3.access.gate import Gate, ReadOnlyAccounts
from storage.s3.access.owner import check_owner
from storage.s3.addressing import Addressing, read_address
from storage.s3.attributes.versions import asked_version
from storage.s3.configuration import Configurations
from storage.s3.control import S3Control
from storage.s3.cors import CORS_POINTER, allow_origins, let_page_read
from storage.s3.encryption.keyring import Keyring
from storage.s3.errors import S3Error, error_document
from storage.s3.events import watches
from storage.s3.extensions import refuse_extensions
from storage.s3.ids import RequestIds
from storage.s3.names import BucketNames, missing_bucket
from storage.s3.objects import handlers as objects
from storage.s3.operations import Level
from storage.s3.parameters import Parameters
from storage.s3.prefetch import Hint, Prefetcher
from storage.s3.rate_limits import RateLimitedAuthorizer
from storage.s3.request import Request
from storage.s3.response import XML, Response, of_store_error
from storage.s3.routes import Handler, Routes
from storage.s3.services import Services
from storage.s3.settings import S3Settings
from storage.s3.signing.chunked import SMALL_CHUNKS
from storage.s3.subresources import handlers as subresources
from storage.s3.website.site import Sites

PARTS: Final = (
    buckets.handlers,
    bucket_status.handlers,
    subresources.handlers,
    listing.handlers,
    objects.handlers,
    watches.handlers,
)
"""Functions that return handlers by operation.

If two have the same operation, the later one wins.
"""

_ANONYMOUS_OPERATIONS: Final = frozenset(("Preflight",))
_NO_BUCKET_OPERATIONS: Final = frozenset(("CreateBucket", "Preflight", "PostObject"))
"""Operations that find their bucket themselves, if they need one. PostObject authenticates late."""

_LISTINGS: Final = frozenset(("ListObjects", "ListObjectsV2"))
_READING: Final = frozenset(("GET", "HEAD"))
_EXPECTED_OWNER: Final = b"x-amz-expected-bucket-owner"

log = get_logger(part="s3")


class S3App:
    """The S3 API.

    Args:
        engine: the store's engine.
        multipart: uploads on the same engine.
        keys: finds access keys and their owners.
        settings: the settings of the S3 API.
        world: provides clock and random numbers.
        sessions: finds the keys of sessions, which come with tokens.
        keyring: master keys of encrypted objects.
        read_only: tells which accounts are read-only.
        tokens: know the tokens that are accepted in the place of a signature.
        rate_limits: the limits of the node, if there are any.
        stopping: set when the process stops.
        epochs: those of the process.
        ids: those of the process.

    Attributes:
        services: what the handlers work with.
        routes: all routes.
        addressing: determines what requests address.
        control: the application of S3 Control.
    """

    def __init__(
        self,
        engine: Engine,
        multipart: Multipart,
        keys: Keys,
        settings: S3Settings,
        world: World,
        sessions: Sessions | None = None,
        *,
        keyring: Keyring,
        read_only: ReadOnlyAccounts | None = None,
        tokens: Sequence[TokenKeys] = (),
        rate_limits: RateLimits | None = None,
        accepts_any_class: bool = False,
        stopping: trio.Event | None = None,
        epochs: Epochs | None = None,
        ids: RequestIds | None = None,
    ) -> None:
        self._ids = RequestIds(world) if ids is None else ids
        sessions = sessions or NoSessions()
        self._authentication = Authentication(keys, sessions, settings, world.clock, tokens)
        self._names = BucketNames(engine)
        self._prefetcher = Prefetcher(engine)
        self._configurations = Configurations(engine)
        self._authorizer: Authorizer = Gate(
            engine, self._configurations, settings, world, read_only
        )
        if rate_limits is not None:
            self._authorizer = RateLimitedAuthorizer(self._authorizer, rate_limits)
        self._region = settings.region.encode("ascii")
        self.addressing = Addressing(settings.domains + settings.website_domains)
        self._is_like_minio = settings.minio_compatibility
        self._cors_origins = settings.cors_origins
        self.services = services = Services(
            engine,
            multipart,
            keys,
            sessions,
            settings,
            world,
            self._names,
            self._configurations,
            self._authorizer,
            keyring,
            accepts_any_class,
            trio.Event() if stopping is None else stopping,
            epochs=Epochs() if epochs is None else epochs,
            read_only=read_only,
        )
        handlers: dict[str, Handler] = {}
        for part in PARTS:
            handlers |= part(services)
        self.routes = Routes(handlers)
        self.control = S3Control(services, self._authentication, self._ids)
        self._sites = Sites(services, handlers["GetObject"])

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI 3, http).

        On cancel: the outcome of a write is unknown; the response may be cut off.

        Raises:
            Exception: the response failed after its start, or the client is gone.
        """
        if scope["type"] != "http":
            raise NotImplementedError(f"{scope['type']} is not served here")
        request = Request(scope, receive, send, self._ids)
        request_id.set(request.id)
        scope["atoll"] = {"request_id": request.id, "s3": request}
        scope["explain"] = request.explain
        response: Response | None = None
        outer_scope = request_scope.set(RequestScope())
        try:
            response = await self._answer(request)
        except (S3Error, StoreError, FeatureUnavailableError) as error:
            if request.is_started:
                raise
            response = self._explain(error, request)
        except ConnectionError:
            raise  # the client is gone
        except Exception as error:
            if request.is_started:
                raise
            log.error("request failed", error, method=request.method)
            response = self._refusal(S3Error("InternalError"), request)
        finally:
            request_scope.reset(outer_scope)
            if request.address.level is Level.BUCKET:
                audit_bucket_request(request, response)
        if response is not None:
            await request.respond(response)

    async def _answer(self, request: Request) -> Response | None:
        if SHED in request.scope:
            return self._refusal(S3Error("SlowDown", headers=(RETRY_AFTER,)), request)
        headers = request.headers
        if MAJORITY_BYTES in headers:
            for_reader.set(False)
        host = headers.get(b"host", b"")
        host_bucket = self.addressing.bucket_of_host(host)
        if host_bucket and self._sites.bucket_of_host(host):
            return await self._sites.answer(request, host_bucket)
        address = request.address = read_address(host_bucket, request.raw_path)
        if self._cors_origins:
            allow_origins(request, self._cors_origins)
        if self._is_like_minio and address.key.startswith("/"):
            key = self.services.settings.stored_key(address.key)
            address = request.address = address._replace(key=key)
        if host_bucket:
            request.signed.host_bucket = host_bucket.encode("latin-1")
        if request.query_string:
            request.parameters = Parameters(request.query_string)
        operation, handler = self.routes.find(request)
        request.operation = operation
        await keep_step()
        hint = None if operation.name in _ANONYMOUS_OPERATIONS else await self._identify(request)
        await keep_step()
        if handler is None:
            raise S3Error("NotImplemented")
        refuse_extensions(request)
        if self._is_like_minio and request.body_terms.payload.is_chunked:
            request.body_terms = request.body_terms._replace(limits=SMALL_CHUNKS)
        if operation.method not in _READING:
            occasion.set(_occasion(request))
        if address.level is not Level.SERVICE and operation.name not in _NO_BUCKET_OPERATIONS:
            request.container = await self._bucket(request)
            if hint is not None and not hint.holds_for(request):
                request.prefetched = None
            if CORS_POINTER in request.container.metadata:
                await let_page_read(request, self._configurations)
        if operation.action:
            action, version = operation.action, None
            if operation.version_action != action and "versionId" in request.parameters:
                action, version = operation.version_action, asked_version(request)
            resource = Resource(request.container, address.bucket, address.key, version)
            await self._authorizer.authorize(request, action, resource)
        self._prefetcher.remember(request)
        return await handler(request)

    async def _identify(self, request: Request) -> Hint | None:
        """Authenticate a request; return the hint by which something was prefetched meanwhile."""
        claim = self._authentication.claim_of(request)
        hint = self._prefetcher.hint_for(request, "" if claim is None else claim.access_key)
        if hint is None:
            await self._authentication.verify(request, claim)
        else:
            verify = partial(self._authentication.verify, request, claim)
            await self._prefetcher.run_with(verify, request, hint)
        return hint

    async def _bucket(self, request: Request) -> ContainerRecord:
        """Return the container of the requested bucket.

        Raises:
            S3Error: NoSuchBucket or InvalidBucketName; AccessDenied if its owner is not the one
                that the client expects.
        """
        name = request.address.bucket
        is_for_object = request.address.level is Level.OBJECT or request.operation.name in _LISTINGS
        container = await self._names.find(name, request.identity, for_object=is_for_object)
        if container is None:
            raise missing_bucket(name)
        check_owner(container, request.headers.get(_EXPECTED_OWNER))
        return container

    def _explain(
        self, error: S3Error | StoreError | FeatureUnavailableError, request: Request
    ) -> Response:
        """Return the response for an error. Errors that are not the client's fault are logged."""
        if isinstance(error, FeatureUnavailableError):
            return self._refusal(S3Error("ServiceUnavailable", str(error)), request)
        s3_error = error
        if isinstance(s3_error, StoreError):
            s3_error = of_store_error(s3_error, request.bucket, request.key)
        if isinstance(error, (*OUTAGES, StoreFullError)):
            log.error(
                "request failed", method=request.method, status=s3_error.status, reason=str(error)
            )
        elif s3_error.status >= 500 and s3_error.status != 501 and s3_error.code != "SlowDown":
            log.error("request failed", error, method=request.method, status=s3_error.status)
        return self._refusal(s3_error, request)

    def _refusal(self, error: S3Error, request: Request) -> Response:
        resource = request.raw_path.decode("latin-1")
        request.scope["atoll"]["error_code"] = error.code
        headers = [XML, *error.headers]
        if _tells_region(error, request):
            headers.append((b"x-amz-bucket-region", self._region))
        body = error_document(error, resource, request.id, request.ids.host_id)
        return Response(error.status, headers, body)


def _occasion(request: Request) -> Occasion:
    """Return the facts about a request that its events contain."""
    identity, client = request.identity, request.scope.get("client")
    return Occasion(
        request.operation.name,
        "" if identity is None else identity.user,
        "" if client is None else client[0],
        request.id,
        identity is not None and identity.is_reseller_admin,
    )


def _tells_region(error: S3Error, request: Request) -> bool:
    """Tell whether an error response contains the bucket's region.

    Clients that do not know the region send HeadBucket, which may be refused, or they read the
    region from the error for a signature with the wrong region.
    """
    if "Region" in error.extra:
        return True
    is_head = request.method == "HEAD" and request.address.level is Level.BUCKET
    return is_head and error.code not in ("NoSuchBucket", "InvalidBucketName")
