"""The ASGI application: AWS's Query protocol for IAM and STS, at the path "/"."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from hashlib import sha256
from typing import Final, TypeVar

from atoll.failures import UnavailableError
from atoll.features import FeatureUnavailableError
from atoll.http.admission import RETRY_AFTER, SHED
from atoll.http.asgi import Receive, Scope, Send
from atoll.log import get_logger, request_id
from atoll.oidc import Providers
from atoll.oidc.errors import ExpiredIdTokenError, InvalidIdTokenError, ProviderUnavailableError
from atoll.world import World, wall_s
from storage.auth.key_usage import KeyUsage
from storage.auth.keys import AccessKey, TokenKeys
from storage.auth.users_file import User as FixedUser
from storage.model.errors import BodyIncompleteError, ReadOnlyError, StoreError
from storage.s3.access.authentication import TOKEN_SCHEME, find_key, find_token_key
from storage.s3.access.global_keys import Situation
from storage.s3.access.owner import display_name
from storage.s3.body import UNSIGNED, read_body
from storage.s3.errors import S3Error
from storage.s3.iam.audit import AuditedCall
from storage.s3.iam.authorization import caller_of_key, check_session, is_call_denied, may_call
from storage.s3.iam.call import Call, Extension, ExtensionCall, Fields
from storage.s3.iam.condition_keys import ConditionKeys
from storage.s3.iam.errors import IamError
from storage.s3.iam.fixed_users import FixedUsers
from storage.s3.iam.limits import BODY_BYTES_MAX
from storage.s3.iam.model import Directory
from storage.s3.iam.operations import OPERATIONS, implied_accesses
from storage.s3.iam.own_keys import is_self_service
from storage.s3.iam.parameters import Parameters, read_form
from storage.s3.iam.principals import Principals
from storage.s3.iam.references import NAME_RELEASES, Replacement, replace_everywhere, replacements
from storage.s3.iam.response import (
    IAM_VERSION,
    NAMESPACES,
    STS_VERSION,
    answer_document,
    error_document,
)
from storage.s3.iam.store import DirectoryStore
from storage.s3.iam.sts import Ask, Sts
from storage.s3.iam.tagging import tags_of
from storage.s3.ids import RequestIds
from storage.s3.policy import ANONYMOUS
from storage.s3.settings import S3Settings
from storage.s3.signing.request import SignedRequest
from storage.s3.signing.scheme import read_claim
from storage.s3.signing.v4 import ClaimV4

GLOBAL_REGION: Final = "us-east-1"
"""IAM is not regional. Clients sign its requests for this region."""

_CODE_OF_S3_ERROR: Final = {
    "ExpiredToken": "ExpiredToken",
    "InvalidAccessKeyId": "InvalidClientTokenId",
    "InvalidToken": "InvalidClientTokenId",
    "RequestTimeTooSkewed": "SignatureDoesNotMatch",
    "SignatureDoesNotMatch": "SignatureDoesNotMatch",
    "AccessDenied": "SignatureDoesNotMatch",  # for an expired presigned request
}
"""IAM's codes for errors in signatures. All others become IncompleteSignature."""

_CODE_OF_OIDC_ERROR: Final[Mapping[type[Exception], str]] = {
    ExpiredIdTokenError: "ExpiredTokenException",
    InvalidIdTokenError: "InvalidIdentityToken",
    ProviderUnavailableError: "IDPCommunicationError",
}

T = TypeVar("T")
log = get_logger(part="iam")


class IamApp:
    """IAM and STS.

    Args:
        principals: finds keys and sessions.
        directories: the IAM directories.
        users: name → user, from the file of users.
        settings: the region.
        world: provides clock and random numbers.
        providers: the OpenID Connect providers that the administrator has configured.
        tokens: know the tokens that IAM, but not STS, accepts in the place of a signature.
        extensions: handlers of further IAM actions.
        usage: None if the keys' last use is not recorded.
    """

    def __init__(
        self,
        principals: Principals,
        directories: DirectoryStore,
        users: Mapping[str, FixedUser],
        settings: S3Settings,
        world: World,
        providers: Providers | None = None,
        *,
        tokens: Sequence[TokenKeys] = (),
        extensions: Mapping[str, Extension] | None = None,
        usage: KeyUsage | None = None,
    ) -> None:
        self._tokens = tokens
        self._extensions = extensions or {}
        self._usage = usage
        self._principals = principals
        self._directories = directories
        self._fixed = FixedUsers(users.values())
        providers = providers or {}
        self._issuers = [provider.settings.issuer for provider in providers.values()]
        self._sts = Sts(
            directories,
            principals.tokens,
            providers,
            principals.suspended,
            is_like_minio=settings.minio_compatibility,
        )
        self._is_like_minio = settings.minio_compatibility
        self._region = settings.aws_region
        self._world = world
        self._ids = RequestIds(world)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI 3, http).

        On cancel: the outcome of a change is unknown, but it is never half done.
        """
        drawn = self._ids.draw()
        request_id.set(drawn)
        scope["atoll"] = {"request_id": drawn}
        version = IAM_VERSION
        if SHED in scope:
            overload = IamError("ServiceUnavailable", "Please reduce your request rate.")
            document = error_document(overload, version, drawn)
            await self._respond(send, 503, document, drawn, RETRY_AFTER)
            return
        audited, status = AuditedCall(), 0
        try:
            parameters, body = await _read(scope, receive)
            audited.parameters = parameters
            if parameters.get("Version") in NAMESPACES:
                version = parameters.get("Version")
            action = parameters.get("Action")
            audited.result = result = await self._answer(scope, parameters, body, version, audited)
            status, document = 200, answer_document(action, version, result, drawn)
        except ConnectionError:
            raise  # the client is gone
        except Exception as error:
            told = _explain(error)
            if told.status >= 500 and not isinstance(error, FeatureUnavailableError):
                log.error("request failed", error, status=told.status)
            status, document = told.status, error_document(told, version, drawn)
        finally:
            audited.record(scope, drawn, status)
        await self._respond(send, status, document, drawn)

    async def _answer(
        self, scope: Scope, parameters: Parameters, body: bytes, version: str, audited: AuditedCall
    ) -> Fields:
        service = "sts" if version == STS_VERSION else "iam"
        action, now_s = parameters.get("Action"), self._now_s()
        if (service, action) == ("sts", "AssumeRoleWithWebIdentity"):
            situation = Situation(scope, ANONYMOUS, None, now_s, self._region.name, "")
            keys = ConditionKeys(situation, parameters)
            return await self._sts.assume_role_with_web_identity(parameters, keys, now_s)
        key, is_session = await self._identify(scope, body, service)
        audited.key = key
        scope["atoll"]["user"] = key.identity.user
        if not action:
            raise IamError("MissingAction", "The request must have an Action.")
        check_session(key, service, action)
        keys = self.condition_keys(scope, key, parameters)
        if service == "sts" and action in self._sts.handlers:
            return await self._sts.handlers[action](Ask(parameters, key, is_session, keys, now_s))
        if service == "iam" and action in self._extensions:
            authorize = partial(_authorize, key, action, "*", keys)
            return await self._extensions[action](ExtensionCall(parameters, key, scope, authorize))
        operation = OPERATIONS.get(action) if service == "iam" else None
        if operation is None:
            shown = f"{action[:64]} for version {parameters.get('Version')[:32]}"
            raise IamError("InvalidAction", f"Could not find operation {shown}")
        account = key.identity.account
        call = await self.open_call(parameters, key)
        self.authorize(scope, key, call)
        if operation.is_write:
            try:
                return await self.change(operation.handler, parameters, key)
            except IamError as error:
                if error.code == "NoSuchEntity":  # confirms a deletion that may be very recent
                    await self._directories.engine.lease_terms.run_out()
                raise
        if action == "GetAccessKeyLastUsed" and self._usage is not None:
            call.key_uses, call.region = await self._usage.read(account), self._region.name
        return operation.handler(call)

    def condition_keys(self, scope: Scope, key: AccessKey, parameters: Parameters) -> ConditionKeys:
        """Return the condition keys of a signed request."""
        caller = caller_of_key(key)
        situation = Situation(scope, caller, key, self._now_s(), self._region.name, caller.account)
        return ConditionKeys(situation, parameters)

    async def open_call(self, parameters: Parameters, key: AccessKey) -> Call:
        """Return a call on the caller's current directory, which it must not change."""
        snapshot = await self._directories.get(key.identity.account)
        return self._call(parameters, key, snapshot.directory, self._now_s())

    def authorize(self, scope: Scope, key: AccessKey, call: Call) -> None:
        """Raise IamError unless a key may perform the operation that a call names."""
        action, account = call.parameters.get("Action"), caller_of_key(key).account
        resource = OPERATIONS[action].resource(call)
        keys = self.condition_keys(scope, key, call.parameters)
        keys = keys.about(account, tags_of(call.directory, resource))
        is_own = self._is_like_minio and is_self_service(key, call, resource)
        if not is_own or is_call_denied(key, f"iam:{action}", resource, keys):
            _authorize(key, action, resource, keys)
        fixed = self._fixed.of(key.identity.account)
        if action == "CreateAccessKey" and fixed.outranks(call.user_name(), key.identity):
            message = f"The user {call.user_name()} has a reseller role that the caller lacks."
            raise IamError("AccessDenied", f"{message} An operator can use atoll key create.")
        for implied, arn in implied_accesses(action, call, resource):
            tags = tags_of(call.directory, resource if implied == action else arn)
            _authorize(key, implied, arn, keys.about(account, tags))

    async def change(
        self, handler: Callable[[Call], T], parameters: Parameters, key: AccessKey
    ) -> T:
        """Run a handler that changes the caller's directory, perhaps several times, and commit.

        On cancel: the change may have happened. An access key that nobody knows may exist.
        """
        account, now_s = key.identity.account, self._now_s()

        def work(directory: Directory) -> tuple[Call, T]:
            call = self._call(parameters, key, directory, now_s)
            return call, handler(call)

        after: list[Replacement] = []
        if parameters.get("Action") in NAME_RELEASES:
            former = (await self._directories.get(account)).directory
            before, after = replacements(work(former.copy())[0], former)
            for replacement in before:
                await replace_everywhere(self._directories, replacement)
        call, result = await self._directories.change(account, work)
        for replacement in after:
            await replace_everywhere(self._directories, replacement)
        for made in call.made_keys:
            await self._directories.add_key(made, account)
        for gone in call.gone_keys:
            await self._directories.remove_key(gone)
        return result

    def _call(
        self, parameters: Parameters, key: AccessKey, directory: Directory, now_s: int
    ) -> Call:
        account = key.identity.account
        fixed = self._fixed.of(account)
        is_user = not key.arn
        return Call(
            parameters,
            display_name(account),
            caller_of_key(key).arn.rpartition("/")[2] if is_user else "",
            directory,
            fixed.users,
            fixed.keys,
            now_s,
            self._world.random,
            self._principals.sealer,
            self._issuers,
            is_like_minio=self._is_like_minio,
        )

    async def _identify(self, scope: Scope, body: bytes, service: str) -> tuple[AccessKey, bool]:
        """Return the key that signed a request, and whether it belongs to a session.

        Raises:
            IamError: MissingAuthenticationToken.
            S3Error: the signature is malformed, wrong, expired, or made with an unknown key.
        """
        method, path, query = scope["method"], scope["raw_path"], scope["query_string"]
        signed = SignedRequest(method, path, query, scope["headers"])
        authorization = signed.values.get(b"authorization", b"")
        if service == "iam" and authorization.startswith(TOKEN_SCHEME):
            token = authorization.removeprefix(TOKEN_SCHEME).decode("latin-1")
            return await find_token_key(self._tokens, token), False
        claim = read_claim(signed, allow_v2=False)
        if not isinstance(claim, ClaimV4):
            message = "Request is missing Authentication Token"
            raise IamError("MissingAuthenticationToken", message)
        key = await find_key(self._principals, self._principals, claim.access_key, claim.token)
        region = "" if claim.credential.region == GLOBAL_REGION else self._region.required
        claim.check_terms(signed, self._now_s(), region, service)
        digest = sha256(body).hexdigest().encode("ascii")
        claim.check_signature(signed, key.secret, digest)
        if self._usage is not None and not claim.token:
            self._usage.record(key.identity.account, key.access_key, service)
        return key, bool(claim.token)

    async def _respond(
        self, send: Send, status: int, document: bytes, drawn: str, *more: tuple[bytes, bytes]
    ) -> None:
        headers = [
            (b"x-amzn-requestid", drawn.encode("ascii")),
            (b"content-type", b"text/xml"),
            (b"content-length", str(len(document)).encode("ascii")),
            (b"server", b"Atoll"),
            *more,
        ]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": document})

    def _now_s(self) -> int:
        return int(wall_s(self._world.clock))


def _authorize(key: AccessKey, action: str, resource: str, keys: ConditionKeys) -> None:
    if not may_call(key, f"iam:{action}", resource, keys):
        who = f"User: {caller_of_key(key).arn} is not authorized to perform: iam:{action}"
        raise IamError("AccessDenied", f"{who} on resource: {resource}")


async def _read(scope: Scope, receive: Receive) -> tuple[Parameters, bytes]:
    """Return a request's parameters and its body.

    Raises:
        IamError: RequestEntityTooLarge, MalformedQueryString.
        BodyIncompleteError: the body is incomplete.
    """
    body = read_body(receive, dict(scope["headers"]), UNSIGNED)
    pieces, left_bytes = [], BODY_BYTES_MAX
    while piece := await body.receive():
        left_bytes -= len(piece)
        if left_bytes < 0:
            message = f"The request must not be longer than {BODY_BYTES_MAX} bytes."
            raise IamError("RequestEntityTooLarge", message)
        pieces.append(piece)
    whole = b"".join(pieces)
    return read_form(scope["query_string"], whole), whole


def _explain(error: Exception) -> IamError:
    """Return the IAM error to report for an exception."""
    if isinstance(error, IamError):
        return error
    if isinstance(error, S3Error):
        code = _CODE_OF_S3_ERROR.get(error.code, "IncompleteSignature")
        return IamError(code, error.message)
    if type(error) in _CODE_OF_OIDC_ERROR:
        return IamError(_CODE_OF_OIDC_ERROR[type(error)], str(error))
    if isinstance(error, BodyIncompleteError):
        return IamError("IncompleteSignature", "The body broke off.")
    if isinstance(error, ReadOnlyError):
        return IamError("AccessDenied", str(error))
    if isinstance(error, FeatureUnavailableError):
        return IamError("ServiceUnavailable", str(error))
    if isinstance(error, StoreError | UnavailableError):
        return IamError("ServiceUnavailable", "The request has failed; try again.")
    return IamError("InternalFailure", "The request has failed because of an unknown error.")
