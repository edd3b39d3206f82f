"""The admin API: authenticates and decrypts a request, and commits its IAM operations at once."""

from __future__ import annotations

import json
from dataclasses import replace
from functools import partial
from typing import Final

from atoll.features import FeatureUnavailableError
from atoll.http.admission import RETRY_AFTER, SHED, release_slot
from atoll.http.asgi import Receive, Scope, Send
from atoll.log import request_id
from atoll.ticking import is_idle
from atoll.world import wall_s
from storage.auth.audit import record_change
from storage.auth.keys import SECRET_KEY_RANDOM_BYTES, AccessKey, Keys, new_secret_key
from storage.minio.call import AdminCall, read_object
from storage.minio.cluster import ClusterView, server_info
from storage.minio.encryption import decrypt, encrypt
from storage.minio.errors import AdminError
from storage.minio.key_limits import limits_view
from storage.minio.metrics import Metrics
from storage.minio.quotas import set_quota, show_quota
from storage.minio.routes import Route, find_route
from storage.minio.scrape_token import identify_scraper
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.row import Counters
from storage.s3.access.authentication import Authentication
from storage.s3.errors import S3Error
from storage.s3.iam.app import IamApp
from storage.s3.iam.audit import AuditedCall
from storage.s3.iam.authorization import check_session, may_call
from storage.s3.iam.call import Call
from storage.s3.iam.errors import IamError, exists
from storage.s3.iam.limits import BODY_BYTES_MAX
from storage.s3.iam.names import KEY_ID, new_id
from storage.s3.iam.parameters import Parameters
from storage.s3.iam.store import DirectoryStore, KeyLimits
from storage.s3.ids import RequestIds
from storage.s3.names import is_addressable, missing_bucket
from storage.s3.parameters import Parameters as Query
from storage.s3.policy import ARN_PREFIX, PolicyError
from storage.s3.request import Request
from storage.s3.response import Response, of_store_error
from storage.s3.services import Services

_JSON: Final = (b"Content-Type", b"application/json")
_TEXT: Final = (b"Content-Type", b"text/plain; version=0.0.4; charset=utf-8")
_SET_QUOTA: Final = "admin:SetBucketQuota"
_QUOTA_OF: Final = "quota_of"
"""The entry of the scope that names a bucket for the audit trail."""
_NO_PARAMETERS: Final = Parameters(())


class AdminApp:
    """The ASGI application.

    Args:
        other_keys: the access keys that are not IAM's.
        operator_account: the account that may see the cluster's nodes and devices.
    """

    def __init__(
        self,
        services: Services,
        iam: IamApp,
        other_keys: Keys,
        cluster: ClusterView,
        operator_account: str,
    ) -> None:
        self._engine, self._random = services.engine, services.world.random
        self._services = services
        self._metrics = Metrics(cluster, services.engine, operator_account)
        self._iam = iam
        self._other_keys = other_keys
        self._cluster = cluster
        self._operator_account = operator_account
        self._directories = DirectoryStore(services.engine)
        self._ids = RequestIds(services.world)
        settings = replace(services.settings, region_aliases=True)  # clients sign for no region
        self._authentication = Authentication(
            services.keys, services.sessions, settings, services.world.clock
        )
        self._derivations = services.world.threads.limited(1)  # each takes 64 MiB

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. On cancel: a change is complete, or has not happened."""
        request = Request(scope, receive, send, self._ids)
        request_id.set(request.id)
        scope["atoll"] = {"request_id": request.id}
        calls: list[AdminCall] = []
        response = Response(0)
        try:
            response = await self._respond(request, calls)
        except (AdminError, IamError, S3Error) as error:
            response = _error_response(error, request)
        except PolicyError as error:
            malformed = AdminError(400, "XMinioMalformedIAMPolicy", str(error))
            response = _error_response(malformed, request)
        except FeatureUnavailableError as error:
            response = _error_response(S3Error("ServiceUnavailable", str(error)), request)
        except StoreError as error:
            response = _error_response(of_store_error(error, "", ""), request)
        finally:
            for parameters in calls[-1].operations if calls else ():
                audited = AuditedCall(parameters, request.access_key)
                audited.record(scope, request.id, response.status)
            if bucket := scope["atoll"].pop(_QUOTA_OF, ""):
                caller, target = request.access_key, ARN_PREFIX + bucket
                record_change(scope, request.id, caller, _SET_QUOTA, target, response.status)
        await request.respond(response)

    async def _respond(self, request: Request, calls: list[AdminCall]) -> Response:
        if SHED in request.scope:
            raise S3Error("SlowDown", headers=(RETRY_AFTER,))
        if not request.raw_path.startswith(b"/minio/admin/"):
            return await self._scrape(request)
        await self._authentication.identify(request)
        request.scope["atoll"]["key"] = request.access_key  # the worker records its last use
        if (key := request.access_key) is None:
            raise S3Error("AccessDenied")
        name = request.raw_path.decode("latin-1").split("/", 4)[4]
        if (request.method, name) == ("GET", "info"):
            return _json_response(await self._info(request, key))
        if (request.method, name) == ("GET", "get-bucket-quota"):
            bucket = await self._bucket(request, key, "admin:GetBucketQuota")
            return _json_response(show_quota(bucket))
        if (request.method, name) == ("PUT", "set-bucket-quota"):
            request.scope["atoll"][_QUOTA_OF] = Query(request.query_string).text("bucket")[:256]
            document = read_object(await request.document(BODY_BYTES_MAX))
            bucket = await self._bucket(request, key, _SET_QUOTA)
            read_only = self._services.read_only
            if read_only is not None and read_only.forbids(bucket.account, is_delete=False):
                raise S3Error("MethodNotAllowed", "Writes are disabled for this account.")
            await set_quota(self._engine, bucket, document)
            return Response(200)
        route = find_route(request.method, name)
        check_session(key, "iam", "*")
        body = await request.document(BODY_BYTES_MAX)
        release_slot()
        if route.decrypts:
            body = await self._derivations.run(decrypt, body, key.secret)
        try:
            result = await self._perform(request, key, route, body, calls)
        except (AdminError, IamError):
            if request.method != "GET":  # it may confirm a revocation that is very recent
                await self._engine.lease_terms.run_out()
            raise
        if result is None:
            return Response(route.empty_status)
        body = json.dumps(result).encode()
        if route.encrypts:
            body = await self._derivations.run(encrypt, body, key.secret, self._random)
        return Response(200, [_JSON], body)

    async def _perform(
        self, request: Request, key: AccessKey, route: Route, body: bytes, calls: list[AdminCall]
    ) -> object:
        """Run a handler on a copy of the directory, and then a change on the real one."""
        query = Query(request.query_string)
        authorize = partial(self._iam.authorize, request.scope, key)
        secret = new_secret_key(self._random.randbytes(SECRET_KEY_RANDOM_BYTES))
        new_key = new_id(KEY_ID, self._random), secret

        def handle(iam: Call) -> object:
            calls.append(AdminCall(iam, authorize, query, body, new_key))
            return route.handler(calls[-1])

        async def rehearse() -> object:
            iam = await self._iam.open_call(_NO_PARAMETERS, key)
            return handle(replace(iam, directory=iam.directory.copy()))

        async def edit(key_id: str, limits: KeyLimits) -> KeyLimits:
            await rehearse()  # before these limits were read, another user may have got the id
            return calls[-1].edited[key_id](limits)

        result = await rehearse()
        (trial,) = calls
        for key_id, view in trial.key_views.items():
            view |= limits_view(await self._directories.limits(key_id) or KeyLimits())
        if request.method == "GET":
            return result
        for key_id, limits in trial.claimed.items():
            await self._claim(key_id, key.identity.account, limits)
        for key_id in trial.edited:
            await self._directories.change_limits(
                key_id, key.identity.account, partial(edit, key_id)
            )
        # Even if the directory stays the same, writing it makes workers read the limits again.
        return await self._iam.change(handle, trial.operations[-1], key)

    async def _claim(self, key_id: str, account: str, limits: KeyLimits) -> None:
        """Reserve a key's id in the cluster. The key is invalid until its directory has it."""
        if await self._other_keys.find(key_id):
            raise exists("access key", key_id)
        await self._directories.reserve_key(key_id, account, limits)

    async def _scrape(self, request: Request) -> Response:
        services = self._services
        if not services.settings.minio_metrics_public:
            authorization = request.headers.get(b"authorization", b"")
            key = await identify_scraper(authorization, services.keys, wall_s(services.world.clock))
            self._require_operator(request, key, "admin:Prometheus")
            if not is_idle():  # storing the key's last use would keep the disks from sleeping
                request.scope["atoll"]["key"] = key
        release_slot()
        return Response(200, [_TEXT], await self._metrics.page(request.raw_path))

    def _require(self, request: Request, key: AccessKey, action: str, resource: str = "*") -> None:
        conditions = self._iam.condition_keys(request.scope, key, _NO_PARAMETERS)
        if not may_call(key, action, resource, conditions):
            raise S3Error("AccessDenied")

    def _require_operator(self, request: Request, key: AccessKey, action: str) -> None:
        if not (key.identity.account == self._operator_account or key.identity.is_reseller_admin):
            raise S3Error("AccessDenied")
        self._require(request, key, action)

    async def _bucket(self, request: Request, key: AccessKey, action: str) -> ContainerRecord:
        """Return the requested bucket of the caller's account, if the caller has an action."""
        name = Query(request.query_string).text("bucket")
        self._require(request, key, action, ARN_PREFIX + name)
        account = key.identity.account
        bucket = await self._engine.container(account, name) if is_addressable(name) else None
        if bucket is None:
            raise missing_bucket(name)
        return bucket

    async def _info(self, request: Request, key: AccessKey) -> object:
        self._require_operator(request, key, "admin:ServerInfo")
        account = await self._engine.account(key.identity.account)
        usage = Counters() if account is None else account[1]
        return server_info(await self._cluster.status(), self._engine.policies.default, usage)


def _json_response(result: object, status: int = 200) -> Response:
    return Response(status, [_JSON], json.dumps(result).encode())


def _error_response(error: AdminError | IamError | S3Error, request: Request) -> Response:
    request.scope["atoll"]["error_code"] = error.code
    fields = {"Code": error.code, "Message": error.message, "RequestId": request.id}
    if error.code == "AccessDenied" and request.raw_path.endswith(b"/list-access-keys-bulk"):
        fields["Message"] = "Access Denied."  # at these very words, mc asks for its own keys
    return _json_response(fields, error.status)
