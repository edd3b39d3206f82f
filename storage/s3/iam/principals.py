"""Finds the owner of an access key or session, and the owner's current rights.

`AccessKeys` finds users of `users.toml` and their keys. This module adds IAM's users, and the
sessions of both kinds of users. Requests use a lease on the directory, so a change applies in all
processes once it is acknowledged. A credential that the leased directory lacks may be new, and is
looked for again in the current one.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from atoll.crypto.cluster_secret import Derived, Secret
from atoll.crypto.sealer import Sealer
from atoll.world import Random, World, wall_s
from storage.auth.authenticator import Identity
from storage.auth.keys import AccessKey, Keys, TokenExpiredError
from storage.auth.static_users import NEVER_S, identity_of
from storage.auth.suspensions import NO_SUSPENSIONS, Suspensions
from storage.auth.users_file import User as FixedUser
from storage.s3.access.owner import display_name
from storage.s3.iam.fixed_users import split_name
from storage.s3.iam.instance_sessions import is_recorded
from storage.s3.iam.model import Key, Role, User
from storage.s3.iam.names import KEY_ID_FORM, USER_ID, Arn, fixed_id
from storage.s3.iam.rights import policies_of_role, policies_of_user, texts_of
from storage.s3.iam.store import DirectoryStore, Snapshot
from storage.s3.iam.tokens import SIGNER, Origin, Session, SessionTokens
from storage.s3.policy import account_text

BEARERS_KNOWN_MAX: Final = 4096
"""Limit on cached keys and sessions for each directory."""

_CONTEXT: Final = "atoll 2026 iam access key secret"
_PARENT: Final = "key:"


class Principals:
    """Finds the keys of all users, and the sessions of users and roles.

    Args:
        keys: finds the keys of users in the file of users.
        users: name → user, from the file of users.
        directories: the IAM directories.
        secret: the cluster's secret.
        world: provides clock and random numbers.

    Attributes:
        other_keys: the keys that are not IAM's.
        suspended: the accounts whose keys and sessions are invalid.
        tokens: creates the tokens of new sessions.
        sealer: encrypts the secrets of IAM's access keys.
    """

    def __init__(
        self,
        keys: Keys,
        users: Mapping[str, FixedUser],
        directories: DirectoryStore,
        secret: Secret,
        world: World,
        suspended: Suspensions = NO_SUSPENSIONS,
    ) -> None:
        self.suspended = suspended
        self.other_keys = keys
        self._fixed = {user.name: identity_of(user) for user in users.values()}
        self._directories = directories
        self._clock = world.clock
        self.tokens = Derived(secret, partial(SessionTokens, random=world.random))
        self.sealer = key_sealer(secret, world.random)

    async def find(self, access_key: str) -> AccessKey | None:
        """Return the access key with an id, or None if it is not valid."""
        account = self._directories.known_holder(access_key)
        if account is None:
            found = await self.other_keys.find(access_key)
            if found is not None:
                return None if found.identity.account in self.suspended else found
            if not KEY_ID_FORM.fullmatch(access_key):
                return None
            account = await self._directories.holder(access_key)
        if account is None or account in self.suspended:
            return None
        snapshot = await self._directories.leased(account)
        key = snapshot.bearers.get(access_key) or await self._load(snapshot, account, access_key)
        if key is None:
            snapshot = await self._directories.get(account)
            key = await self._load(snapshot, account, access_key)
        if key is None and await self._directories.holder(access_key) not in (None, account):
            return await self.find(access_key)  # another account has reused a chosen id
        if key is None or key.session_policies is None:
            return key
        return key if key.identity.expires_s > wall_s(self._clock) else None

    async def _load(self, snapshot: Snapshot, account: str, access_key: str) -> AccessKey | None:
        key = await self._with_limits(self._look_up(snapshot, account, access_key))
        if key is not None and len(snapshot.bearers) < BEARERS_KNOWN_MAX:
            snapshot.bearers[access_key] = key
        return key

    async def _with_limits(self, key: AccessKey | None) -> AccessKey | None:
        limits = None if key is None else await self._directories.limits(key.access_key)
        if key is None or limits is None:
            return None
        if not limits.policy:
            return key
        identity = key.identity._replace(
            expires_s=limits.expires_s or NEVER_S, is_reseller_admin=False, is_reseller_reader=False
        )
        return key._replace(identity=identity, session_policies=(limits.policy,))

    def issuer_of(self, access_key: str, token: str) -> SessionTokens:
        """Return what can read a token, if anything. Only `open` knows whether it is valid."""
        for tokens in self.tokens.known:
            if tokens.read(access_key, token):
                return tokens
        return self.tokens.current

    async def open(self, access_key: str, token: str) -> AccessKey | None:
        """Return the key of a session, or None if key and token are not a valid pair.

        Raises:
            TokenExpiredError: they were a valid pair, but the session has expired.
        """
        tokens = self.issuer_of(access_key, token)
        session = tokens.read(access_key, token)
        if session is None or session.account in self.suspended:
            return None
        if session.expires_s <= int(wall_s(self._clock)):
            raise TokenExpiredError
        is_retired = tokens not in self.tokens.accepted
        if is_retired and not await is_recorded(
            self._directories.engine, token, wall_s(self._clock)
        ):
            return None
        if SIGNER not in session.context:
            return await self._open(tokens, session, access_key, token)
        signer_id, fingerprint = session.context[SIGNER]
        signer = await self.find(signer_id)
        if signer is None or tokens.fingerprint(signer.secret) != fingerprint:
            return None
        if not _could_begin(signer, session):
            return None
        return _ending_with(await self._open(tokens, session, access_key, token), signer)

    async def _open(
        self, tokens: SessionTokens, session: Session, access_key: str, token: str
    ) -> AccessKey | None:
        snapshot = await self._directories.leased(session.account)
        if parent_key(session):  # not cached: its rights do not depend on the directory
            parent = await self.other_keys.find(parent_key(session))
            if parent is None or parent.identity.user != session.name:
                return None
            owner = _federated(parent, session)
            key = self._of_session(snapshot, tokens, session, access_key, owner)
            return _ending_with(key, parent)
        known = snapshot.bearers.get(token)
        if known is not None:
            return known
        bearer = self._bearer(snapshot, session)
        if bearer is None:
            snapshot = await self._directories.get(session.account)
            bearer = self._bearer(snapshot, session)
        found = self._of_session(snapshot, tokens, session, access_key, bearer)
        if found is not None and len(snapshot.bearers) < BEARERS_KNOWN_MAX:
            snapshot.bearers[token] = found
        return found

    def _of_session(
        self,
        snapshot: Snapshot,
        tokens: SessionTokens,
        session: Session,
        access_key: str,
        bearer: AccessKey | None,
    ) -> AccessKey | None:
        if bearer is None:
            return None
        limits = session.policies + texts_of(
            snapshot.directory, display_name(session.account), session.policy_arns
        )
        is_limited = bool(session.policies or session.policy_arns) or is_federated(session)
        identity = bearer.identity._replace(expires_s=session.expires_s)
        if is_limited:  # restricted by policies, so no longer exempt from them
            identity = identity._replace(is_reseller_admin=False, is_reseller_reader=False)
        return bearer._replace(
            access_key=access_key,
            secret=tokens.secret(access_key),
            identity=identity,
            session_policies=limits if is_limited else None,
            issued_s=session.issued_s,
            context=session.context,
        )

    def _look_up(self, snapshot: Snapshot, account: str, access_key: str) -> AccessKey | None:
        for name, key in snapshot.directory.held_keys():
            if key.id == access_key and key.is_active:
                return self._of_key(snapshot, account, name, key)
        return None

    def _of_key(self, snapshot: Snapshot, account: str, name: str, key: Key) -> AccessKey | None:
        """Return a key with its owner's rights, or None if the file of users lacks the owner."""
        secret = self.sealer.open(key.sealed, key.id.encode()).decode()
        user = snapshot.directory.users.get(name)
        if user is not None:
            bearer = self._bearing(snapshot, account, user)
            return bearer._replace(access_key=key.id, secret=secret)
        for identity in self._fixed.values():
            if identity.account == account and split_name(identity.user)[1].lower() == name:
                return AccessKey(key.id, secret, identity)
        return None

    def _bearer(self, snapshot: Snapshot, session: Session) -> AccessKey | None:
        """Return a session's owner with the rights, but without the key.

        None if the owner is gone.
        """
        account, name = session.account, session.name
        shown = display_name(account)
        if session.origin is Origin.FIXED:
            identity = self._fixed.get(name)
            if identity is None or identity.account != account:
                return None
            return _federated(AccessKey("", "", identity, id=fixed_id(USER_ID, name)), session)
        directory = snapshot.directory
        if session.origin is Origin.USER:
            user = next((one for one in directory.users.values() if one.id == session.id), None)
            if user is None:
                return None
            return _federated(self._bearing(snapshot, account, user), session)
        role = directory.roles.get(name.lower())
        if role is None or role.id != session.id:
            return None
        return _of_role(snapshot, account, shown, role, session.title)

    def _bearing(self, snapshot: Snapshot, account: str, user: User) -> AccessKey:
        shown = display_name(account)
        policies = policies_of_user(snapshot.directory, shown, user)
        return AccessKey(
            "",
            "",
            _identity(account, user.path[1:] + user.name),
            policies,
            id=user.id,
            tags=user.tags,
        )


def key_sealer(secret: Secret, random: Random) -> Sealer:
    """Return what encrypts the secrets of IAM's access keys, given the cluster's secret."""
    return Sealer(secret, _CONTEXT, random)


def session_of_key(key: AccessKey) -> Session:
    """Return a session, without its times, that has the rights of a permanent access key."""
    identity, limits = key.identity, key.session_policies or ()
    if key.id.startswith(USER_ID):
        return Session(Origin.USER, identity.account, identity.user, key.id, "", 0, limits)
    # Only identity's users have other ids. Their keys may be limited, so the session names the key.
    parent = _PARENT + key.access_key if key.id else ""
    return Session(Origin.FIXED, identity.account, identity.user, parent, "", 0, limits)


def _could_begin(signer: AccessKey, session: Session) -> bool:
    """Return whether a key still has the rights of a session that was begun with it.

    Since then, it may have got another policy, or another user may have chosen its id and secret.
    """
    own = session_of_key(signer)
    if (own.account, own.id or own.name) != (session.account, session.id or session.name):
        return False
    return not own.policies or (session.policies == own.policies and not session.policy_arns)


def parent_key(session: Session) -> str:
    """Return the access key with which a user of identity began a session; empty for others."""
    return session.id.removeprefix(_PARENT) if session.id.startswith(_PARENT) else ""


def is_federated(session: Session) -> bool:
    """Tell whether a session belongs to a federated user, for whom a user vouches."""
    return session.origin is not Origin.ROLE and bool(session.title)


def _identity(account: str, name: str) -> Identity:
    """Return an identity that has only the rights from its policies."""
    user = f"{display_name(account)}:{name}"
    return Identity(user, account, frozenset((user,)), False, False, NEVER_S)


def _of_role(snapshot: Snapshot, account: str, shown: str, role: Role, title: str) -> AccessKey:
    return AccessKey(
        "",
        "",
        _identity(account, f"{role.name}/{title}"),
        policies_of_role(snapshot.directory, shown, role),
        role_arn=Arn(shown, "role", role.path, role.name).shown,
        arn=account_text(shown, "arn:aws:sts::", f":assumed-role/{role.name}/{title}"),
        id=f"{role.id}:{title}",
        tags=role.tags,
    )


def _ending_with(key: AccessKey | None, other: AccessKey) -> AccessKey | None:
    """Return a session's key that expires no later than a key on which the session depends."""
    if key is None or key.identity.expires_s <= other.identity.expires_s:
        return key
    return key._replace(identity=key.identity._replace(expires_s=other.identity.expires_s))


def _federated(user: AccessKey, session: Session) -> AccessKey:
    """Return the session's owner: the user, or the federated user for whom the user vouches."""
    if not is_federated(session):
        return user
    account = display_name(session.account)
    return user._replace(
        arn=account_text(account, "arn:aws:sts::", f":federated-user/{session.title}"),
        id=account_text(account, after=f":{session.title}"),
    )
