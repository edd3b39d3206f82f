"""The admin API: authenticates and decrypts a request, and commits its IAM operations at once."""

from __future__ import annotations

import json
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from atoll.http.admission import RETRY_AFTER, SHED, release_slot
from atoll.http.asgi import Receive, Scope, Send
from atoll.log import request_id
from storage.auth.keys import SECRET_KEY_RANDOM_BYTES, AccessKey, Keys, new_secret_key
from storage.minio.call import AdminCall
from storage.minio.cluster import ClusterView, server_info
from storage.minio.encryption import decrypt, encrypt
from storage.minio.errors import AdminError
from storage.minio.keys import limits_view
from storage.minio.routes import Route, find_route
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
from storage.s3.parameters import Parameters as Query
from storage.s3.policy import PolicyError
from storage.s3.request import Request
from storage.s3.response import Response, of_store_error
from storage.s3.services import Services

_JSON: Final = (b"Content-Type", b"application/json")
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
        self._derivations = trio.CapacityLimiter(1)  # each takes 64 MiB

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
        except StoreError as error:
            response = _error_response(of_store_error(error, "", ""), request)
        finally:
            for parameters in calls[-1].operations if calls else ():
                audited = AuditedCall(parameters, request.access_key)
                audited.record(scope, request.id, response.status)
        await request.respond(response)

    async def _respond(self, request: Request, calls: list[AdminCall]) -> Response:
        if SHED in request.scope:
            raise S3Error("SlowDown", headers=(RETRY_AFTER,))
        await self._authentication.identify(request)
        request.scope["atoll"]["key"] = request.access_key  # the worker records its last use
        if (key := request.access_key) is None:
            raise S3Error("AccessDenied")
        name = request.raw_path.decode("latin-1").split("/", 4)[4]
        if (request.method, name) == ("GET", "info"):
            return Response(200, [_JSON], json.dumps(await self._info(request, key)).encode())
        route = find_route(request.method, name)
        check_session(key, "iam", "*")
        body = await request.document(BODY_BYTES_MAX)
        release_slot()
        if route.decrypts:
            body = await trio.to_thread.run_sync(
                decrypt, body, key.secret, limiter=self._derivations
            )
        try:
            result = await self._perform(request, key, route, body, calls)
        except (AdminError, IamError):
            if request.method != "GET":  # it may confirm a revocation that is very recent
                await self._engine.lease_terms.run_out()
            raise
        if result is None:
            return Response(204 if name == "delete-service-account" else 200)
        body = json.dumps(result).encode()
        if route.encrypts:
            seal = partial(encrypt, body, key.secret, self._random)
            body = await trio.to_thread.run_sync(seal, limiter=self._derivations)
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

        iam = await self._iam.open_call(_NO_PARAMETERS, key)
        result = handle(replace(iam, directory=iam.directory.copy()))
        (trial,) = calls
        for key_id, view in trial.key_views.items():
            view |= limits_view(await self._directories.limits(key_id) or KeyLimits())
        if request.method == "GET":
            return result
        for key_id, limits in trial.claimed.items():
            await self._claim(key_id, key.identity.account, limits)
        return await self._iam.change(handle, trial.operations[-1], key)

    async def _claim(self, key_id: str, account: str, limits: KeyLimits) -> None:
        """Reserve a key's id in the cluster. The key is invalid until its directory has it."""
        if await self._other_keys.find(key_id):
            raise exists("access key", key_id)
        await self._directories.reserve_key(key_id, account, limits)

    async def _info(self, request: Request, key: AccessKey) -> object:
        identity = key.identity
        conditions = self._iam.condition_keys(request.scope, key, _NO_PARAMETERS)
        is_operator = identity.account == self._operator_account or identity.is_reseller_admin
        if not (is_operator and may_call(key, "admin:ServerInfo", "*", conditions)):
            raise S3Error("AccessDenied")
        account = await self._engine.account(identity.account)
        usage = Counters() if account is None else account[1]
        return server_info(await self._cluster.status(), self._engine.policies.default, usage)


def _error_response(error: AdminError | IamError | S3Error, request: Request) -> Response:
    request.scope["atoll"]["error_code"] = error.code
    fields = {"Code": error.code, "Message": error.message, "RequestId": request.id}
    return Response(error.status, [_JSON], json.dumps(fields).encode())
