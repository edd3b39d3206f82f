"""STS: issues sessions and identifies callers ("AWS Security Token Service API Reference")."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from atoll.aws.xml import Content
from atoll.crypto.cluster_secret import Derived
from atoll.oidc import Providers
from storage.auth.keys import AccessKey
from storage.auth.suspensions import NO_SUSPENSIONS, Suspensions
from storage.s3.access.owner import display_name, id_of
from storage.s3.iam import limits, web_identity
from storage.s3.iam.authorization import caller_of_key, may_assume, may_call
from storage.s3.iam.call import Fields, date
from storage.s3.iam.condition_keys import ConditionKeys
from storage.s3.iam.documents import check_document
from storage.s3.iam.errors import IamError, invalid
from storage.s3.iam.model import Directory, Role
from storage.s3.iam.names import USER_ID, Arn, fixed_id, own_arn, read_arn
from storage.s3.iam.parameters import Parameters
from storage.s3.iam.principals import session_of_key
from storage.s3.iam.rights import find_policy
from storage.s3.iam.store import DirectoryStore
from storage.s3.iam.tokens import (
    ISSUER,
    SIGNER,
    Issued,
    Origin,
    Session,
    SessionTokens,
    TokenTooLongError,
)
from storage.s3.policy import BYTE_ORDER_MARK, PolicyError, account_text
from storage.s3.policy.actions import WEB_IDENTITY_ACTION
from storage.s3.policy.minio_dialect import translate_policy

_POLICY_ARNS_MAX: Final = 10
_EXTERNAL_ID_LENGTH_MAX: Final = 1224


class Ask(NamedTuple):
    """A request to STS.

    Attributes:
        parameters: the request's parameters.
        key: the caller's key.
        is_session: whether the key belongs to a session.
        keys: the request's condition keys.
        now_s: in seconds since 1970.
    """

    parameters: Parameters
    key: AccessKey
    is_session: bool
    keys: ConditionKeys
    now_s: int


Handler: TypeAlias = Callable[[Ask], Awaitable[Fields]]


class _RoleRequest(NamedTuple):
    """The validated parameters of a request to assume a role; `title` names the session."""

    parameters: Parameters
    arn: Arn
    title: str
    duration_s: int
    now_s: int

    def role_in(self, directory: Directory) -> Role | None:
        role = directory.roles.get(self.arn.name.lower())
        return role if role and (role.path, role.name) == (self.arn.path, self.arn.name) else None

    def resource(self, account: str) -> str:
        return self.arn._replace(account=display_name(account)).shown


class Sts:
    """Issues sessions.

    Args:
        directories: the IAM directories.
        tokens: creates their tokens.
        providers: the OpenID Connect providers that the administrator has configured.
        is_like_minio: whether AssumeRole without an existing role returns the caller's own
            session, and a misspelled action is refused.

    Attributes:
        handlers: name of an operation that needs a signature → its handler.
    """

    def __init__(
        self,
        directories: DirectoryStore,
        tokens: Derived[SessionTokens],
        providers: Providers,
        suspended: Suspensions = NO_SUSPENSIONS,
        *,
        is_like_minio: bool = False,
    ) -> None:
        self._is_like_minio = is_like_minio
        self._suspended = suspended
        self._providers = providers
        self._directories = directories
        self._tokens = tokens
        self.handlers: Mapping[str, Handler] = {
            "AssumeRole": self.assume_role,
            "GetCallerIdentity": self.get_caller_identity,
            "GetFederationToken": self.get_federation_token,
            "GetSessionToken": self.get_session_token,
        }

    async def get_caller_identity(self, ask: Ask) -> Fields:
        """GetCallerIdentity: returns who the caller is. It needs no permission."""
        caller = caller_of_key(ask.key)
        return [("UserId", user_id(ask.key)), ("Account", caller.account), ("Arn", caller.arn)]

    async def get_session_token(self, ask: Ask) -> Fields:
        """GetSessionToken: returns a session for the calling user. It needs no permission."""
        ask.parameters.refuse("SerialNumber", "TokenCode")
        duration_s = _user_duration_s(ask)
        session = _user_session(ask, "GetSessionToken", duration_s)
        session = session._replace(context={ISSUER: ("GetSessionToken",)})
        return [_show(self._issue(session), session)]

    async def get_federation_token(self, ask: Ask) -> Fields:
        """GetFederationToken: returns a session for a federated user, for whom the caller vouches.

        The session has only the rights that both the caller and the session's policies have.
        """
        parameters = ask.parameters
        parameters.refuse("Tags")
        title = parameters.name("Name", 32, 2)
        duration_s = _user_duration_s(ask)
        session = _user_session(ask, "GetFederationToken", duration_s)
        snapshot = await self._directories.get(session.account)
        account = display_name(session.account)
        arn = account_text(account, "arn:aws:sts::", f":federated-user/{title}")
        if not may_call(ask.key, "sts:GetFederationToken", arn, ask.keys):
            raise _denied(ask, "sts:GetFederationToken", arn)
        texts, arns = _session_policies(
            parameters, snapshot.directory, account, self._is_like_minio
        )
        session = session._replace(title=title, policies=texts, policy_arns=arns)
        user: Fields = [("FederatedUserId", account_text(account, after=f":{title}")), ("Arn", arn)]
        return [_show(self._issue(session), session), ("FederatedUser", user)]

    async def assume_role(self, ask: Ask) -> Fields:
        """AssumeRole: returns a session with a role's rights."""
        parameters = ask.parameters
        parameters.refuse("SerialNumber", "TokenCode", "Tags", "SourceIdentity")
        if self._is_like_minio and not await self._is_role(parameters.get("RoleArn")):
            return await self._assume_own_rights(ask)
        request = _role_request(parameters, ask.now_s)
        parameters.text("ExternalId", _EXTERNAL_ID_LENGTH_MAX)
        account = await self._directories.find(request.arn.account)
        directory = (await self._directories.get(account)).directory
        role = request.role_in(directory)
        owner, resource = id_of(account), request.resource(account)
        if role is None or not may_assume(
            ask.key, owner, resource, role.trust, ask.keys.about(owner, role.tags)
        ):
            raise _denied(ask, "sts:AssumeRole", str(request.arn))
        if ask.key.role_arn:
            duration_s_max = min(role.duration_s_max, limits.CHAINED_DURATION_S_MAX)
            role = role._replace(duration_s_max=duration_s_max)
        return self._role_session(request, account, directory, role, {})

    async def _is_role(self, text: str) -> bool:
        """Return whether an ARN names a role. SDKs require one, so MinIO's users make one up."""
        if (arn := read_arn(text)) is None:
            return False
        snapshot = await self._directories.get(await self._directories.find(arn.account))
        return arn.name.lower() in snapshot.directory.roles

    async def _assume_own_rights(self, ask: Ask) -> Fields:
        """MinIO's AssumeRole: returns the caller's own session, which a policy may restrict."""
        bounds = limits.ROLE_DURATION_S, limits.DURATION_S_MIN, limits.MINIO_DURATION_S_MAX
        session = _user_session(
            ask, "AssumeRole", ask.parameters.number("DurationSeconds", *bounds)
        )
        directory = (await self._directories.get(session.account)).directory
        texts, arns = _session_policies(
            ask.parameters, directory, display_name(session.account), self._is_like_minio
        )
        try:
            texts = tuple(translate_policy(json.loads(text)) for text in texts)
        except PolicyError as error:
            raise IamError("MalformedPolicyDocument", str(error)) from error
        for text in texts:
            check_document(text)
        # No policy can revoke the sessions of the root user, so a new password must.
        signer = ask.key.access_key, self._tokens.current.fingerprint(ask.key.secret)
        context: dict[str, Sequence[str]] = {ISSUER: ("GetSessionToken",), SIGNER: signer}
        session = session._replace(policies=texts, policy_arns=arns, context=context)
        user: Fields = [("AssumedRoleId", user_id(ask.key)), ("Arn", caller_of_key(ask.key).arn)]
        return [_show(self._issue(session), session), ("AssumedRoleUser", user)]

    async def assume_role_with_web_identity(
        self, parameters: Parameters, keys: ConditionKeys, now_s: int
    ) -> Fields:
        """AssumeRoleWithWebIdentity: returns a role's session for a token; it is not signed."""
        parameters.refuse("ProviderId")  # it announces an opaque token of OAuth 2.0
        request = _role_request(parameters, now_s)
        # The token comes first, so that strangers cannot make the store search for accounts.
        text = parameters.required("WebIdentityToken").strip()
        token = await web_identity.verify(self._providers, text)
        account = await self._directories.find(request.arn.account)
        directory = (await self._directories.get(account)).directory
        caller = web_identity.identify(token, display_name(account), directory)
        role = request.role_in(directory)
        if role is None or not caller.may_assume(
            request.resource(account), role.trust, keys.about(id_of(account), role.tags)
        ):
            raise IamError("AccessDenied", f"Not authorized to perform {WEB_IDENTITY_ACTION}")
        context = {"aws:federatedprovider": (caller.provider_arn,)}
        return [
            *self._role_session(request, account, directory, role, context),
            ("SubjectFromWebIdentityToken", token.subject),
            ("Provider", caller.provider_arn),
            ("Audience", caller.audience),
        ]

    def _role_session(
        self,
        request: _RoleRequest,
        account: str,
        directory: Directory,
        role: Role,
        context: Mapping[str, Sequence[str]],
    ) -> Fields:
        """Issue a role's session to a caller who may assume it."""
        parameters, _, title, duration_s, now_s = request
        if duration_s > role.duration_s_max:
            message = "The requested DurationSeconds exceeds the MaxSessionDuration set for this "
            raise IamError("ValidationError", message + "role.")
        name = display_name(account)
        texts, arns = _session_policies(parameters, directory, name, self._is_like_minio)
        session = Session(
            Origin.ROLE, account, role.name, role.id, title, now_s + duration_s, texts, arns, now_s
        )._replace(context=context)
        who: Fields = [
            ("AssumedRoleId", f"{role.id}:{title}"),
            ("Arn", account_text(name, "arn:aws:sts::", f":assumed-role/{role.name}/{title}")),
        ]
        return [_show(self._issue(session), session), ("AssumedRoleUser", who)]

    def _issue(self, session: Session) -> Issued:
        if session.account in self._suspended:
            raise IamError("AccessDenied", "The account's project is disabled or deleted.")
        try:
            return self._tokens.current.issue(session)
        except TokenTooLongError as error:
            raise IamError(
                "PackedPolicyTooLarge", "The session's policies are too long."
            ) from error


def user_id(key: AccessKey) -> str:
    """Return the unique id of a key's owner."""
    return key.id or fixed_id(USER_ID, key.identity.user)


def _role_request(parameters: Parameters, now_s: int) -> _RoleRequest:
    text = parameters.required("RoleArn")
    arn = read_arn(text)
    if arn is None or arn.kind != "role":
        raise invalid("RoleArn", text, "Member must be the ARN of a role")
    title = parameters.name("RoleSessionName", 64, 2)
    duration_s = parameters.number(
        "DurationSeconds", limits.ROLE_DURATION_S, limits.DURATION_S_MIN, limits.ROLE_DURATION_S_MAX
    )
    return _RoleRequest(parameters, arn, title, duration_s, now_s)


def _user_duration_s(ask: Ask) -> int:
    return ask.parameters.number(
        "DurationSeconds",
        limits.SESSION_DURATION_S,
        limits.DURATION_S_MIN,
        limits.SESSION_DURATION_S_MAX,
    )


def _user_session(ask: Ask, action: str, duration_s: int) -> Session:
    """Return a session for the calling user.

    Raises:
        IamError: AccessDenied, the caller uses a session.
    """
    if ask.is_session or ask.key.session_policies is not None:  # the session would lack them
        raise IamError("AccessDenied", f"Cannot call {action} with session credentials")
    return session_of_key(ask.key)._replace(expires_s=ask.now_s + duration_s, issued_s=ask.now_s)


def _session_policies(
    parameters: Parameters, directory: Directory, account: str, is_like_minio: bool
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the documents and ARNs of the policies that restrict a session.

    Raises:
        IamError: ValidationError, MalformedPolicyDocument, PackedPolicyTooLarge.
    """
    text = parameters.get("Policy").removeprefix(BYTE_ORDER_MARK)
    if len(text) > limits.SESSION_POLICY_SIZE_MAX:
        raise IamError("PackedPolicyTooLarge", "The session policy is too long.")
    if text:
        check_document(text, is_like_minio=is_like_minio)
    arns = tuple(parameters.members("PolicyArns", "arn"))
    if len(arns) > _POLICY_ARNS_MAX:
        most = f"Member must have length at most {_POLICY_ARNS_MAX}"
        raise invalid("PolicyArns", "", most)
    for arn in arns:
        if find_policy(directory, account, arn) is None:
            raise invalid("PolicyArns", arn, "Member must be a managed policy of the account")
    return (text,) if text else (), tuple(own_arn(account, arn) for arn in arns)


def _show(issued: Issued, session: Session) -> tuple[str, Content]:
    return (
        "Credentials",
        [
            ("AccessKeyId", issued.access_key),
            ("SecretAccessKey", issued.secret),
            ("SessionToken", issued.token),
            ("Expiration", date(session.expires_s)),
        ],
    )


def _denied(ask: Ask, action: str, resource: str) -> IamError:
    who = caller_of_key(ask.key).arn
    message = f"User: {who} is not authorized to perform: {action} on resource: {resource}"
    return IamError("AccessDenied", message)
