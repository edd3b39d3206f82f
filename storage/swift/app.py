"""The ASGI application: identifies the caller, checks permissions, and calls the handler."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, TypeAlias

from atoll.features import FeatureUnavailableError
from atoll.http.admission import RETRY_AFTER, SHED
from atoll.http.asgi import Receive, Scope, Send
from atoll.http.majority import MAJORITY_BYTES
from atoll.log import get_logger, request_id
from atoll.world import World
from storage.auth.authenticator import Authenticator, Use
from storage.auth.suspensions import NO_SUSPENSIONS, Suspensions
from storage.model.errors import OUTAGES, StoreError, StoreFullError
from storage.model.event import Occasion, occasion
from storage.proxy.agreement.request_scope import RequestScope, request_scope
from storage.proxy.engine import Engine
from storage.proxy.registers.reachable import for_reader
from storage.ratelimit.limits import RateLimits
from storage.s3.bucket_defaults import BucketDefaults
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.swift.access.authorization import Permission
from storage.swift.access.gate import Gate, Veto
from storage.swift.access.intents import GET_OBJECT, for_version, intent_of
from storage.swift.access.services import SERVICE_TOKEN, Services
from storage.swift.accounts import Accounts
from storage.swift.audit import VERBS, audit_request
from storage.swift.bulk.delete import BulkDelete
from storage.swift.bulk.upload import BulkUpload
from storage.swift.containers import Containers
from storage.swift.copies import Copies
from storage.swift.guards import refuse_ignored_guards
from storage.swift.hosts.domains import STORAGE_HOST, Domains
from storage.swift.info import info_document
from storage.swift.metadata import MetadataRules
from storage.swift.name_rules import NameRules
from storage.swift.objects import Objects
from storage.swift.operator.read_only import ReadOnly
from storage.swift.operator.view import NodeView, OperatorView
from storage.swift.rate_limits import SwiftRateLimits, may_set_limits
from storage.swift.request import Request, TransactionIds, existing
from storage.swift.response import (
    Response,
    SwiftError,
    method_not_allowed,
    of_store_error,
    page,
)
from storage.swift.settings import SwiftSettings
from storage.swift.slo_delete import ManifestDeletions
from storage.swift.slo_upload import ManifestUploads
from storage.swift.sync.realms import AUTH_HEADER, Realms
from storage.swift.sync.receiving import Receiver
from storage.swift.target import Level, challenge, decode_path, parse_target
from storage.swift.temp_urls import TempUrls, is_temp_url
from storage.swift.tempauth import AUTH_PATH, TempAuth
from storage.swift.web.cors import preflight, rule_for
from storage.swift.web.crossdomain import PATH as CROSS_DOMAIN_PATH
from storage.swift.web.crossdomain import policy_file
from storage.swift.web.forms import Forms, is_form
from storage.swift.web.static_web import StaticWeb, may_browse

Handler: TypeAlias = Callable[[Request], Awaitable[Response | None]]
"""Answers a request; returns None if it has sent the response itself."""

_OWN_HEADERS: Final = frozenset(
    (b"x-auth-token", b"x-storage-token", b"x-auth-user", b"x-storage-user")
)
_WRITES: Final = frozenset(("PUT", "DELETE"))

log = get_logger(part="swift")


@dataclass(frozen=True, slots=True)
class Route:
    """A method for one kind of resource.

    Attributes:
        method: the HTTP method.
        level: the kind of resource.
        handler: answers the request.
        permission: the permission that the caller needs.
    """

    method: str
    level: Level
    handler: Handler
    permission: Permission


class SwiftApp:
    """The Swift API.

    Args:
        authenticator: knows users and tokens.
        settings: limits and names.
        world: clock and randomness.
        veto: knows what S3's rules forbid here.
        view: information about the node for operators' tools.
        encryption: encrypts objects if their bucket wants it; without it nothing is encrypted.
        realms: the clusters with which containers can be synchronized.
        suspended: the accounts whose temporary URLs, forms and sync keys are refused.
        keep_deleted_days: how long new containers keep deleted objects; 0 for not at all.

    Attributes:
        routes: all routes, except those without an account in their path.
    """

    def __init__(
        self,
        engine: Engine,
        authenticator: Authenticator,
        settings: SwiftSettings,
        world: World,
        veto: Veto | None = None,
        view: NodeView | None = None,
        rate_limits: RateLimits | None = None,
        encryption: EncryptionByDefault | None = None,
        realms: Realms | None = None,
        suspended: Suspensions = NO_SUSPENSIONS,
        keep_deleted_days: int = 0,
    ) -> None:
        self._suspended = suspended
        realms = realms or Realms({})
        rules = MetadataRules(settings)
        self._engine = engine
        self._authenticator = authenticator
        self._ids = TransactionIds(world)
        self._gate = Gate(engine, settings, veto, world.clock)
        self._services = Services(authenticator, settings)
        self._tempauth = TempAuth(authenticator, settings, world.clock)
        self._info = partial(info_document, settings, rate_limits=rate_limits, realms=realms)
        self._cross_domain_policy = settings.cross_domain_policy
        self._domains = Domains(settings) if settings.storage_domains else None
        self._names = NameRules(settings) if NameRules.are_set(settings) else None
        self._read_only = ReadOnly(settings) if ReadOnly.is_set(settings) else None
        self._operator = None if view is None else OperatorView(engine, view, settings)
        self._rates = SwiftRateLimits(rate_limits)
        accounts = Accounts(engine, rules, settings, world.clock)
        defaults = BucketDefaults(engine, keep_deleted_days)
        containers = Containers(engine, rules, settings, realms, defaults)
        self._containers = containers
        self._objects = Objects(engine, self._gate, rules, settings, world, encryption)
        self._sync = Receiver(engine, self._objects, rules, settings, realms)
        self._manifest_uploads = ManifestUploads(self._objects, rules, settings)
        self._manifest_deletions = ManifestDeletions(
            engine, self._gate, self._objects, self._rates, settings
        )
        self._copies = Copies(
            self._gate, self._objects, self._manifest_uploads, rules, settings, world
        )
        self._temp_urls = TempUrls(engine, world.clock)
        self._forms = Forms(engine, self._gate, self._objects, rules, settings, world.clock)
        self._web = StaticWeb(engine, self._gate, containers, self._objects, settings)
        self._bulk_delete = BulkDelete(
            engine, self._objects.writes, self._gate, self._rates, settings
        )
        self._bulk_upload = BulkUpload(
            self._gate, self._objects, self._rates, rules, settings, defaults
        )
        self.routes = self._list_routes(accounts, containers)
        self._by_method = {(route.method, route.level): route for route in self.routes}
        self._methods = {
            level: tuple(route.method for route in self.routes if route.level is level)
            for level in Level
        }

    def _list_routes(self, accounts: Accounts, containers: Containers) -> tuple[Route, ...]:
        return (
            Route("GET", Level.ACCOUNT, accounts.read, Permission.READ),
            Route("HEAD", Level.ACCOUNT, accounts.read, Permission.READ),
            Route("PUT", Level.ACCOUNT, accounts.create, Permission.MANAGE),
            Route("POST", Level.ACCOUNT, accounts.change, Permission.CHANGE),
            Route("DELETE", Level.ACCOUNT, accounts.delete, Permission.MANAGE),
            Route("OPTIONS", Level.ACCOUNT, self._options, Permission.ANYONE),
            Route("GET", Level.CONTAINER, self._list, Permission.READ),
            Route("HEAD", Level.CONTAINER, containers.read, Permission.READ),
            Route("PUT", Level.CONTAINER, containers.create, Permission.CHANGE),
            Route("POST", Level.CONTAINER, containers.change, Permission.CHANGE),
            Route("DELETE", Level.CONTAINER, containers.delete, Permission.CHANGE),
            Route("OPTIONS", Level.CONTAINER, self._options, Permission.ANYONE),
            Route("GET", Level.OBJECT, self._objects.read, Permission.READ),
            Route("HEAD", Level.OBJECT, self._objects.read, Permission.READ),
            Route("PUT", Level.OBJECT, self._create_object, Permission.WRITE),
            Route("POST", Level.OBJECT, self._objects.change, Permission.WRITE),
            Route("DELETE", Level.OBJECT, self._delete_object, Permission.WRITE),
            Route("COPY", Level.OBJECT, self._copies.copy, Permission.READ),
            Route("OPTIONS", Level.OBJECT, self._options, Permission.ANYONE),
        )

    def claims(self, scope: Scope) -> bool:
        """Tell whether this API serves a request whose path does not begin with "/v1".

        It does if the path or the host says so, or if the request has or wants a token.
        """
        if scope["raw_path"] == CROSS_DOMAIN_PATH:
            return bool(self._cross_domain_policy)
        if self._operator is not None and self._operator.serves(scope):
            return True
        if self._domains is not None and self._domains.applies_to(scope.get(STORAGE_HOST, b"")):
            return True
        for name, value in scope["headers"]:
            if name in _OWN_HEADERS:
                return True
            if name == b"host" and self._domains is not None and self._domains.applies_to(value):
                return True
        return False

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI 3, http).

        On cancel: the outcome of a write is unknown; the response may be cut off.

        Raises:
            Exception: the connection failed after the response had begun, or the client is gone.
        """
        if scope["type"] != "http":
            raise NotImplementedError(f"{scope['type']} is not served here")
        request = Request(scope, receive, send, self._ids)
        request_id.set(request.id)
        scope["atoll"] = {"request_id": request.id}
        response: Response | None = None
        outer_scope = request_scope.set(RequestScope())
        try:
            response = await self._answer(request)
        except (SwiftError, StoreError, FeatureUnavailableError) as error:
            if request.is_started:
                raise
            response = _explain(error, request, self._authenticator.challenges)
        except ConnectionError:
            raise  # the client is gone, so nobody would get an answer
        except Exception as error:
            if request.is_started:
                raise
            log.error("request failed", error, method=request.method)
            response = page(500)
        finally:
            request_scope.reset(outer_scope)
            # A bulk request has sent its response, and recorded its containers one by one.
            if request.method in VERBS and not request.is_started and not is_form(request):
                audit_request(request, response)
        if response is not None:
            await request.respond(response)

    async def _answer(self, request: Request) -> Response | None:
        if SHED in request.scope:
            return page(503, RETRY_AFTER)
        if MAJORITY_BYTES in request.headers:
            for_reader.set(False)
        if self._domains is not None:
            host = request.scope.get(STORAGE_HOST) or request.headers.get(b"host", b"")
            request.path = self._domains.full_path(host, request.path)
        path = request.path
        if not path.startswith(b"/v1"):
            if path == b"/healthcheck":
                return Response(200, [(b"Content-Type", b"text/plain")], b"OK")
            if path == AUTH_PATH or path.startswith(AUTH_PATH + b"/"):
                return await self._tempauth.handle(request)
            if self._operator is not None and self._operator.serves(request.scope):
                return await self._operator.handle(request)
            if path == CROSS_DOMAIN_PATH and self._cross_domain_policy:
                return policy_file(self._cross_domain_policy)
        if self._names is not None:
            self._names.check(decode_path(path))
        is_signed = is_temp_url(request.query) and await self._temp_urls.admit(request)
        if not is_signed:
            if AUTH_HEADER in request.headers:
                await self._sync.identify(request)
            else:
                await self._identify(request)
            if path == b"/info":
                return self._answer_info(request)
            request.target = parse_target(path)
        has_form = is_form(request)
        if (
            is_signed or has_form or request.is_synced
        ) and request.target.account in self._suspended:
            raise SwiftError(401)
        if self._read_only is not None:
            self._read_only.check(request)
        refuse_ignored_guards(request)
        if has_form:
            return await self._answer_form(request)
        if request.query and await self._answer_bulk(request):
            return None
        return await self._serve(request)

    async def _serve(self, request: Request) -> Response | None:
        """Answer a request for an account, a container or an object."""
        target = request.target
        route = self._by_method.get((request.method, target.level))
        if route is None:
            raise method_not_allowed(self._methods[target.level])
        is_web = may_browse(request)
        try:
            request.record, request.is_owner = await self._gate.admit(
                request.caller, target, route.permission, intent_of(request)
            )
        except SwiftError as refusal:
            if is_web:
                return await self._web.refuse(request, refusal)
            raise
        self._allow_origin(request)
        if not may_set_limits(request):
            await self._rates.admit(request.method, target, request.record)
        if request.is_synced and target.level is Level.OBJECT and request.method in _WRITES:
            return await self._sync.write(request)
        if is_web:
            return await self._web.read(request)
        response = await route.handler(request)
        if request.is_synced and target.level is Level.OBJECT and request.method == "HEAD":
            await self._sync.confirm(request)
        return response

    async def _answer_form(self, request: Request) -> Response:
        request.record = await self._gate.container(request.target)
        self._allow_origin(request)
        await self._rates.admit("PUT", request.target._replace(level=Level.OBJECT), request.record)
        return await self._forms.post(request, request.record)

    async def _answer_bulk(self, request: Request) -> bool:
        """Handle a request for many objects at once; return whether this was one."""
        if request.method == "PUT" and b"extract-archive" in request.parameters:
            await self._bulk_upload.handle(request)
        elif request.method in ("POST", "DELETE") and b"bulk-delete" in request.parameters:
            await self._bulk_delete.handle(request)
        else:
            return False
        return True

    def _allow_origin(self, request: Request) -> None:
        """Let the web page that sent the request read the response, if the container allows it."""
        origin = request.headers.get(b"origin")
        if origin is None or request.record is None or request.method == "OPTIONS":
            return
        rule = rule_for(request.record.values, origin)
        if rule is not None:
            request.rewrites.append(rule.expose)

    async def _identify(self, request: Request) -> None:
        """Identify the caller.

        Raises:
            SwiftError: 401, the token has one of our prefixes but is invalid.
        """
        headers = request.headers
        found = headers.get(b"x-auth-token") or headers.get(b"x-storage-token") or b""
        token = found.decode("latin-1")
        if not token.startswith(self._authenticator.token_prefixes):
            return
        service_token = headers.get(b"x-service-token", b"").decode("latin-1")
        use = Use(request.method, request.path.decode("latin-1"), service_token)
        identity = await self._authenticator.identify(token, use)
        if identity is None:
            raise SwiftError(401)
        if SERVICE_TOKEN in headers:
            identity = await self._services.join(identity, headers[SERVICE_TOKEN])
        request.identity = identity
        request.scope["atoll"]["user"] = identity.user
        if identity.is_reseller_admin:
            occasion.set(Occasion(request_id=request.id, is_reseller=True))

    def _answer_info(self, request: Request) -> Response:
        methods = ("GET", "HEAD", "OPTIONS")
        if request.method not in methods:
            raise method_not_allowed(methods)
        if request.method == "OPTIONS":
            return page(200, (b"Allow", ", ".join(methods).encode()))
        about = self._info(policies=self._engine.policies)
        return Response(200, [(b"Content-Type", b"application/json; charset=UTF-8")], about)

    async def _list(self, request: Request) -> Response:
        if request.query and b"versions" in request.parameters:
            response = await self._objects.versions.list_all(request)
            about = await self._containers.headers(existing(request), owner=request.is_owner)
            return response._replace(headers=[*response.headers, *about])
        return await self._containers.read(request)

    async def _create_object(self, request: Request) -> Response | None:
        if request.query and request.parameters.raw(b"multipart-manifest") == b"put":
            return await self._manifest_uploads.create(request)
        if request.headers.get(b"x-copy-from"):
            return await self._copies.create(request)
        if request.query and request.parameters.raw(b"version-id"):  # copies that version
            intent = for_version(request, GET_OBJECT)
            await self._gate.admit(request.caller, request.target, Permission.READ, intent)
        return await self._objects.create(request)

    async def _delete_object(self, request: Request) -> Response | None:
        if request.query and request.parameters.raw(b"multipart-manifest") == b"delete":
            return await self._manifest_deletions.delete(request)
        return await self._objects.delete(request)

    async def _options(self, request: Request) -> Response:
        values = request.record.values if request.record is not None else {}
        level = request.target.level
        headers = {} if level is Level.ACCOUNT else request.headers  # accounts have no CORS rules
        return preflight(values, headers, self._methods[level])


def _explain(
    error: SwiftError | StoreError | FeatureUnavailableError,
    request: Request,
    challenges: tuple[str, ...],
) -> Response:
    """Return the response for an error; log errors that are not the client's fault."""
    if isinstance(error, SwiftError):
        response = error.response
    elif isinstance(error, FeatureUnavailableError):
        response = SwiftError(503, str(error)).response
    else:
        response = of_store_error(error)
        if isinstance(error, (*OUTAGES, StoreFullError)):
            log.error(
                "request failed", method=request.method, status=response.status, reason=str(error)
            )
        elif response.status >= 500:
            log.error("request failed", error, method=request.method, status=response.status)
    if response.status == 401 and not any(
        name == b"Www-Authenticate" for name, _ in response.headers
    ):
        others = [(b"Www-Authenticate", one.encode("latin-1")) for one in challenges]
        own = challenge(request.raw_path)
        return response._replace(headers=[*response.headers, own, *others])
    return response
