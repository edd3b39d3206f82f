"""IAM for the services: its users and sessions, and the roles that services assume.

A *grant* is a session without its credentials, as text. A service stores it, and gets new
credentials from it for as long as its user or role exists.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from atoll.aws.principal import via_keys
from atoll.aws.regions import Region
from atoll.aws.signer import Credentials
from atoll.crypto.cluster_secret import Secret
from atoll.failures import Failure, ForbiddenError, UnauthenticatedError
from atoll.http import Scope
from atoll.log import get_logger
from atoll.world import World, wall_s
from storage.auth.access_keys import AccessKeys
from storage.auth.account_ids import account_id
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.auth.chain import SeveralKeys
from storage.auth.keys import AccessKey, Keys, TokenExpiredError
from storage.auth.users_file import User
from storage.importer.identities import DENY_ALL
from storage.proxy.engine import Engine
from storage.s3.access.global_keys import Situation
from storage.s3.access.service_access import KeyPrincipal, trusts_service
from storage.s3.iam.authorization import caller_of_key
from storage.s3.iam.instance_sessions import record_session
from storage.s3.iam.model import Directory, Role
from storage.s3.iam.names import INSTANCE_PROFILE, USER_ID, Arn, read_arn
from storage.s3.iam.principals import Principals, parent_key, session_of_key
from storage.s3.iam.store import DirectoryStore
from storage.s3.iam.tokens import ISSUER, SIGNER, Origin, Session, TokenTooLongError
from storage.services.answers import answering

GRANT_VERSION: Final = 2
"""A grant's first element has the version and the context, because 0.3.0 skips that element."""
RECORD_DEADLINE_S = 3.0
"""For recording a guest's session; well below the deadline of its metadata request."""
SESSIONS_KNOWN_MAX: Final = 1024

log = get_logger()


class Signatory(NamedTuple):
    """The owner of an access key or session.

    Attributes:
        owner_id: the id of the IAM user or role; empty for a user whom IAM does not manage.
        user: the name in `users.toml` of such a user.
        parent_key: or else the access key of identity with which the user began the session.
        principal: evaluates the policies; None if there are none.
    """

    secret: str
    project_id: str
    owner_id: str
    user: str
    parent_key: str
    principal: KeyPrincipal | None


class IamUser(NamedTuple):
    """An IAM user, with one of the user's access keys."""

    project_id: str
    name: str
    key: AccessKey


class IamRole(NamedTuple):
    """A role of a project."""

    project_id: str
    arn: str
    role: Role


class Profile(NamedTuple):
    """An instance profile, and its role if it has one."""

    id: str
    arn: str
    role: IamRole | None


class Iam:
    """Reads IAM's data. Methods raise UnavailableError if the store does not respond.

    Attributes:
        users: those of `users.toml`, by name.
    """

    def __init__(
        self,
        engine: Engine,
        users: Mapping[str, User],
        other_keys: Keys,
        secret: Secret,
        region: Region,
        world: World,
    ) -> None:
        self.users = users
        self._directories = DirectoryStore(engine)
        keys = SeveralKeys([AccessKeys(engine, users, secret, world), other_keys])
        self._principals = Principals(keys, users, self._directories, secret, world)
        self._region = region
        self._clock = world.clock
        self._sessions: dict[str, Credentials] = {}

    async def find_signatory(self, access_key: str, token: str, scope: Scope) -> Signatory:
        """Return the owner of a key, or of a session if there is a token.

        Raises:
            UnauthenticatedError: the key or token is not valid.
        """
        key = await self._find_key(access_key, token)
        tokens = self._principals.issuer_of(access_key, token or "")
        session = (token and tokens.read(access_key, token)) or session_of_key(key)
        is_managed = session.origin is not Origin.FIXED
        if not is_managed:  # the user's roles decide instead
            key = key._replace(identity_policies=None)
        caller, now_s = caller_of_key(key), wall_s(self._clock)
        situation = Situation(scope, caller, key, now_s, self._region.name, caller.account)
        has_aliases = self._region.has_aliases
        return Signatory(
            key.secret,
            session.account.removeprefix(ACCOUNT_PREFIX),
            session.id if is_managed else "",
            session.name,
            parent_key(session),
            KeyPrincipal(key, situation, _grant(session), has_aliases) if key.is_limited else None,
        )

    async def _find_key(self, access_key: str, token: str) -> AccessKey:
        principals = self._principals
        try:
            with answering():
                key = await (
                    principals.open(access_key, token) if token else principals.find(access_key)
                )
        except TokenExpiredError:
            raise ExpiredSessionError("The security token in the request is expired.") from None
        if key is None and token:
            raise UnauthenticatedError("The security token in the request is invalid.")
        if key is None:
            raise UnauthenticatedError(f"There is no access key {access_key[:128]}.")
        return key

    async def find_user(self, access_key: str, deadline_s: float | None = None) -> IamUser | None:
        """Return the IAM user who has an access key; None if either is disabled or gone."""
        with answering(deadline_s):
            key = await self._principals.find(access_key)
        if key is None or not key.id.startswith(USER_ID):
            return None
        if DENY_ALL in (key.identity_policies or ()):  # as `mc admin user disable` leaves it
            return None
        name = caller_of_key(key).arn.rpartition("/")[2]
        return IamUser(key.identity.account.removeprefix(ACCOUNT_PREFIX), name, key)

    def session_of(
        self, key: AccessKey, issued_s: int, expires_s: int, context: Mapping[str, Sequence[str]]
    ) -> Credentials:
        """Return a session that has a key's rights, and ends with the key or its secret.

        Sessions are reused, because every worker caches each one that it sees.

        Args:
            issued_s: its aws:TokenIssueTime, by which a policy can revoke it.
            context: condition keys for the session's requests.

        Raises:
            ForbiddenError: the key's own policy does not fit into a session's token.
        """
        tokens = self._principals.tokens.current
        signer = key.access_key, tokens.fingerprint(key.secret)
        session = session_of_key(key)._replace(
            issued_s=issued_s, expires_s=expires_s, context={**context, SIGNER: signer}
        )
        grant = _grant(session)
        if grant not in self._sessions:
            if len(self._sessions) >= SESSIONS_KNOWN_MAX:
                self._sessions.clear()
            try:
                issued = tokens.issue(session)
            except TokenTooLongError as error:
                message = f"The policy of the key {key.access_key} is too long for a session."
                raise ForbiddenError(f"{message} Use a key without its own policy.") from error
            self._sessions[grant] = Credentials(*issued)
        return self._sessions[grant]

    async def grant_of_key(self, access_key: str) -> str:
        """Return a grant with a key's rights; raises UnauthenticatedError if it is not valid."""
        return _grant(session_of_key(await self._find_key(access_key, "")))

    def credentials(self, grant: str, duration_s: int, via: str = "") -> Credentials:
        """Return the credentials of a new session with a grant's rights.

        Args:
            via: the service that uses them. As at AWS, it appears in aws:CalledVia unless it has
                assumed the role itself.
        """
        session, now_s = _read_grant(grant), int(wall_s(self._clock))
        chain = session.context.get("aws:calledvia", ())
        if via and via not in (*chain, *session.context.get(ISSUER, ())):
            session = session._replace(context={**session.context, **via_keys((*chain, via))})
        # The start stays, so that revoking the original session revokes this one, too.
        session = session._replace(expires_s=now_s + duration_s, issued_s=session.issued_s or now_s)
        return Credentials(*self._principals.tokens.current.issue(session))

    async def instance_credentials(self, grant: str, duration_s: int) -> Credentials:
        """Return a session for a guest, which no key rotation ends in its first two hours."""
        credentials = self.credentials(grant, duration_s)
        try:
            with answering(RECORD_DEADLINE_S):
                await record_session(
                    self._directories.engine, credentials.token, wall_s(self._clock)
                )
        except Failure as error:  # guests need credentials to clean up a full store
            log.warning(
                "cannot record a guest's session; a key rotation would end it", reason=str(error)
            )
        return credentials

    def is_current(self, credentials: Credentials) -> bool:
        """Return whether credentials are from the cluster's current secret."""
        return self._principals.tokens.current.secret(credentials.access_key) == credentials.secret

    async def find_role(self, project_id: str, arn: str) -> IamRole | None:
        """Return a project's role by its ARN."""
        parts = read_arn(arn)
        if parts is None or parts.kind != "role":
            return None
        role = (await self._directory(project_id)).roles.get(parts.name.lower())
        is_own = account_id(parts.account) == account_id(project_id)
        return (
            _of_project(project_id, role) if role and is_own and role.path == parts.path else None
        )

    async def find_profile(self, project_id: str, name_or_arn: str) -> Profile | None:
        """Return a project's instance profile."""
        parts, directory = read_arn(name_or_arn), await self._directory(project_id)
        entry = directory.instance_profiles.get((parts.name if parts else name_or_arn).lower())
        if entry is None:
            return None
        arn = Arn(project_id, INSTANCE_PROFILE, entry.path, entry.name).shown
        if parts is not None and parts.shown != arn:
            return None
        role = _of_project(project_id, directory.roles[entry.role]) if entry.role else None
        return Profile(entry.id, str(arn), role)

    def assume_role(
        self,
        role: IamRole,
        service: str,
        source_arn: str,
        session_name: str,
        keys: Mapping[str, Sequence[str]] | None = None,
    ) -> str:
        """Return a grant of a role for a service, such as "ec2.amazonaws.com".

        Args:
            source_arn: the resource for which the service acts.
            keys: condition keys for the sessions' requests.

        Raises:
            ForbiddenError: the role does not trust the service.
        """
        project_id, arn, entry = role
        if not trusts_service(entry.trust, service, source_arn, account_id(project_id)):
            raise ForbiddenError(f"The trust policy of {arn} does not allow {service}.")
        account = ACCOUNT_PREFIX + project_id
        session = Session(Origin.ROLE, account, entry.name, entry.id, session_name, 0)
        return _grant(session._replace(context={ISSUER: (service,), **(keys or {})}))

    async def _directory(self, project_id: str) -> Directory:
        with answering():
            return (await self._directories.get(ACCOUNT_PREFIX + project_id)).directory


class ExpiredSessionError(UnauthenticatedError):
    """The session has expired. Clients renew their credentials when they see this code."""

    code = "ExpiredToken"


def _of_project(project_id: str, role: Role) -> IamRole:
    return IamRole(project_id, Arn(project_id, "role", role.path, role.name).shown, role)


def _grant(session: Session) -> str:
    return json.dumps([[GRANT_VERSION, session.context], *session.stored_fields()])


def _read_grant(grant: str) -> Session:
    header, origin, *fields = json.loads(grant)
    session = Session(Origin(origin), *fields)
    if header != 1:
        return session._replace(context=header[1])
    if (session.origin, session.title) == (Origin.ROLE, "AWSCloudFormation"):
        return session._replace(context={ISSUER: ("cloudformation.amazonaws.com",)})
    return session
