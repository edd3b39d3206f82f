"""Identity for storage workers: checks tokens and access keys only with the roster.

It never asks the control process, so the data path works without it. The next request sees every
change of the roster, unless it is served under a grant; see `RosterUsers.begin_lease`.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

from atoll.config import Config
from atoll.crypto.cluster_secret import Secret, versions_of
from atoll.crypto.sealer import Sealer
from atoll.log import get_logger
from atoll.world import World, wall_s
from identity.defaults import DEFAULT_DOMAIN_ID
from identity.rbac.access_rules import permits
from identity.rbac.roles import PROJECT
from identity.roster.address import auth_url
from identity.roster.bearer import (
    Bearer,
    RefusedBearerError,
    bearer_of_key,
    check_project_enabled,
    find_key,
    find_project,
    find_user,
)
from identity.roster.entries import SECRETS_CONTEXT, EntryKind
from identity.roster.file import RosterError, RosterFile, RosterView
from identity.roster.folder import IdentityFolder
from identity.roster.tokens import Tokens
from identity.settings import IdentitySettings
from identity.tokens.encryption import TOKEN_PREFIX
from storage.auth.authenticator import ACCOUNT_PREFIX, ANY_USE, Grant, Identity, Use
from storage.auth.keys import AccessKey
from storage.auth.static_users import NEVER_S
from storage.auth.suspensions import ProjectState
from storage.proxy.agreement.lease_notice import LeaseNotice

SERVICE = "object-store"
"""Name of the store in access rules."""
KNOWN_MAX = 8192
"""Limit for cached tokens and keys. If there are more, the cache is emptied."""
OPEN_INTERVAL_S = 0.5
"""How often `project_state` looks for a missing roster; a store without identity never has one."""
_ID_LENGTH_MAX = 64
_PROJECT_ID = re.compile(r"[0-9a-f]{32}")
_READ_ONLY = (
    '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:Get*","s3:List*"],'
    '"Resource":"*"}]}'
)

log = get_logger(part="identity")


class _CachedResult(NamedTuple):
    """The cached result for a token or key, valid while the roster does not change.

    Attributes:
        state: the roster's state at that time.
        identity: whom it authenticates.
        names: groups made of the names of user and project. Container ACLs of projects in the
            default domain may contain names instead of ids.
        key: the access key, if it is one.
        rules: the application credential's access rules, if any.
    """

    state: bytes
    identity: Identity
    names: frozenset[str] = frozenset()
    key: AccessKey | None = None
    rules: tuple[tuple[str, str, str, str], ...] = ()


class RosterUsers:
    """Authenticates the tokens and EC2-style keys of identity; see `storage.auth`.

    Args:
        data: the data folder.
        secret: the cluster's secret.
        config: defines the roles' rights for storage accounts.
        world: the clock.
        tokens: given if this process has the roster open already.

    Attributes:
        token_prefixes: the prefixes of tokens.
        challenges: where clients can get tokens, in keystonemiddleware's format.
    """

    token_prefixes: tuple[str, ...] = (TOKEN_PREFIX,)

    def __init__(
        self,
        data: Path,
        secret: Secret,
        config: Config,
        world: World,
        tokens: Tokens | None = None,
    ) -> None:
        settings, url = config[IdentitySettings], auth_url(config)
        self.challenges: tuple[str, ...] = (f'Keystone uri="{url}"',) if url else ()
        self._folder = IdentityFolder.of_node(data).roster
        self._notice = LeaseNotice(world, IdentityFolder.of_node(data).leases)
        self._secret = secret
        self._sealer = Sealer(secret, SECRETS_CONTEXT, world.random)
        self._clock = world.clock
        self._tokens = tokens
        self._known: dict[str, _CachedResult] = {}
        self._projects: dict[str, tuple[bytes, ProjectState | None]] = {}
        self._next_open_s = 0.0
        self._operator_roles = _lowered(settings.operator_roles)
        self._reader_roles = _lowered(settings.reader_roles)
        self._service_roles = _lowered(settings.service_roles)
        self._reseller_role = settings.reseller_role.lower()

    async def authenticate(self, user: str, key: str) -> Grant | None:
        """Return None: only identity's API issues tokens."""
        return None

    async def identify(self, token: str, use: Use = ANY_USE) -> Identity | None:
        """Return the identity that a token authenticates, or None if it is not valid.

        Args:
            token: the user's token.
            use: the request that it is used for.
        """
        tokens = self._tokens or self._open()
        if tokens is None:
            return None
        now_s = int(wall_s(self._clock))
        known = self._known.get(token)
        if known is None or known.state != tokens.roster.state():
            known = self._look_at(tokens, token, now_s)
        if known is None or known.identity.expires_s <= now_s:
            return None
        if known.rules and not permits(known.rules, SERVICE, use.method, use.path):
            return None
        if self._service_roles and not self._is_service(tokens, use.service_token, now_s):
            return _without_account(known.identity)
        if known.names and use.path and not _takes_names(tokens, use.path, known.identity.account):
            return known.identity._replace(groups=known.identity.groups - known.names)
        return known.identity

    async def find(self, access_key: str) -> AccessKey | None:
        """Return the access key with an id, or None if it is not valid."""
        tokens = self._tokens or self._open()
        if tokens is None:
            return None
        known = self._known.get(access_key)
        if known is None or known.state != tokens.roster.state():
            known = self._look_up(tokens.roster, access_key)
        if known is None or known.identity.expires_s <= wall_s(self._clock):
            return None
        return known.key

    def begin_lease(self) -> bool:
        """Return whether answers from now on may be relied on for `GRANT_S`.

        Identity then waits for so long before it acknowledges a change.
        """
        self._open_if_due()
        return self._tokens is None or self._notice.announce()

    def revision(self) -> bytes:
        """Return a value that changes with the roster."""
        tokens = self._tokens or self._open()
        return b"" if tokens is None else tokens.roster.state()

    def accounts(self) -> list[str]:
        """Return the accounts of all projects."""
        tokens = self._tokens or self._open()
        if tokens is None:
            return []
        with tokens.roster.view() as view:
            projects = {name: find_project(view, name) for name in view.ids(EntryKind.PROJECT)}
        return [ACCOUNT_PREFIX + name for name, p in projects.items() if p and p.domain_id]

    def keys_of(self, account: str) -> list[tuple[str, str, str]]:
        """Return the id of each of an account's keys, with its user's name and id."""
        tokens = self._tokens or self._open()
        if tokens is None:
            return []
        with tokens.roster.view() as view:
            return view.once(("keys",), lambda: _keys_by_account(view)).get(account, [])

    def project_state(self, account: str) -> ProjectState | None:
        """Return the state of an account's project; None for an account of the store alone."""
        if self._tokens is None:
            self._open_if_due()
        if self._tokens is None:
            return None
        state, cached = self._tokens.roster.state(), self._projects.get(account)
        if cached is None or cached[0] != state:
            if len(self._projects) >= KNOWN_MAX:
                self._projects.clear()
            with self._tokens.roster.view() as view:
                cached = self._projects[account] = state, _project_state(view, account)
        return cached[1]

    async def key_of(self, token: str) -> AccessKey | None:
        """Return the rights of a project's token in S3: those of an access key of its user."""
        identity = await self.identify(token)  # no access rule permits a use without a method
        if identity is None or not identity.account:
            return None
        return AccessKey("", "", identity, _policies(identity), id=identity.user.partition(":")[2])

    def has_retired_keys(self) -> bool:
        """Return whether tokens from before the last rotation of the secret are still valid."""
        tokens = self._tokens or self._open()
        return tokens is not None and tokens.has_retired_keys(versions_of(self._secret))

    def _open_if_due(self) -> None:
        if self._tokens is None and self._clock.monotonic_s() >= self._next_open_s:
            self._next_open_s = self._clock.monotonic_s() + OPEN_INTERVAL_S
            self._open()

    def _open(self) -> Tokens | None:
        """Open the roster. It does not exist before the control process has run once."""
        try:
            self._tokens = Tokens(RosterFile(self._folder))
        except RosterError as error:
            log.debug("no roster yet", reason=str(error))
        return self._tokens

    def _look_at(self, tokens: Tokens, token: str, now_s: int) -> _CachedResult | None:
        state = tokens.roster.state()
        try:
            claim, bearer = tokens.identify(token, now_s)
        except RefusedBearerError as refusal:
            log.debug("token refused", reason=str(refusal))
            self._known.pop(token, None)
            return None
        rules = () if bearer.delegation is None else bearer.delegation.access_rules
        with tokens.roster.view() as view:
            if bearer.delegation is None:  # all such tokens of a user for a project are equivalent
                key = ("store", bearer.user_id, bearer.target)
                identity, names = view.once(key, lambda: self._named(view, bearer))
            else:
                identity, names = self._named(view, bearer)
        identity = identity._replace(expires_s=min(claim.expires_s, _expiry_s(bearer)))
        return self._remember(token, _CachedResult(state, identity, names, rules=rules))

    def _look_up(self, roster: RosterFile, access_key: str) -> _CachedResult | None:
        state = roster.state()
        now_s = int(wall_s(self._clock))
        with roster.view() as view:
            entry = find_key(view, access_key)
            try:
                bearer = None if entry is None else bearer_of_key(view, entry, now_s)
            except RefusedBearerError as refusal:
                log.debug("access key refused", reason=str(refusal))
                bearer = None
        is_limited = bearer is not None and _has_rules(bearer)  # access rules say nothing about S3
        if entry is None or bearer is None or is_limited:
            self._known.pop(access_key, None)
            return None
        identity = self._identity(bearer, _expiry_s(bearer))
        secret = self._sealer.open(entry.sealed_secret, access_key.encode()).decode()
        key = AccessKey(access_key, secret, identity, _policies(identity), id=bearer.user_id)
        return self._remember(access_key, _CachedResult(state, identity, key=key))

    def _remember(self, name: str, known: _CachedResult) -> _CachedResult:
        if len(self._known) >= KNOWN_MAX:
            self._known.clear()
        self._known[name] = known
        return known

    def _is_service(self, tokens: Tokens, token: str, now_s: int) -> bool:
        try:
            _, bearer = tokens.identify(token, now_s)
        except RefusedBearerError:
            return False
        return not self._service_roles.isdisjoint(role.name.lower() for role in bearer.roles)

    def _named(self, view: RosterView, bearer: Bearer) -> tuple[Identity, frozenset[str]]:
        """Return the user's identity with name-based ACL groups added, and those added groups."""
        identity = self._identity(bearer, NEVER_S)
        names = _names(view, bearer) - identity.groups
        return identity._replace(groups=identity.groups | names), names

    def _identity(self, bearer: Bearer, expires_s: int) -> Identity:
        """Return a bearer's identity for the store's APIs, as Swift's `keystoneauth` does."""
        roles = frozenset(role.name.lower() for role in bearer.roles)
        user_id = bearer.user_id
        if not bearer.target.startswith(PROJECT):
            is_reseller = self._reseller_role in roles
            return Identity(
                user_id, "", frozenset((f"*:{user_id}",)), is_reseller, False, expires_s
            )
        project_id = bearer.target[1:]
        account = ACCOUNT_PREFIX + project_id
        groups = {f"{project_id}:{user_id}", f"{project_id}:*", f"*:{user_id}", "*:*"}
        if not self._operator_roles.isdisjoint(roles):
            groups.add(account)
        return Identity(
            f"{project_id}:{user_id}",
            account,
            frozenset(groups),
            self._reseller_role in roles,
            False,
            expires_s,
            is_account_reader=not self._reader_roles.isdisjoint(roles),
            own_groups=roles,
            domain="" if bearer.project is None else bearer.project.domain_id,
        )


def _keys_by_account(view: RosterView) -> dict[str, list[tuple[str, str, str]]]:
    keys: dict[str, list[tuple[str, str, str]]] = {}
    for key_id in view.ids(EntryKind.KEY):
        if (key := find_key(view, key_id)) and (user := find_user(view, key.user_id)):
            keys.setdefault(ACCOUNT_PREFIX + key.project_id, []).append(
                (key_id, user.name, key.user_id)
            )
    return keys


def _project_state(view: RosterView, account: str) -> ProjectState | None:
    project_id = account.partition("_")[2]  # a project also has accounts under services' prefixes
    if len(project_id) > _ID_LENGTH_MAX or find_project(view, project_id) is None:
        return ProjectState.MISSING if _PROJECT_ID.fullmatch(project_id) else None
    try:
        check_project_enabled(view, project_id)
    except RefusedBearerError:
        return ProjectState.DISABLED
    return ProjectState.ENABLED


def _policies(identity: Identity) -> tuple[str, ...] | None:
    """Return the policies that limit a user in S3; None for an owner of the account."""
    if identity.account in identity.groups:
        return None
    return (_READ_ONLY,) if identity.is_account_reader else ()


def _expiry_s(bearer: Bearer) -> int:
    """Return when a bearer's delegation expires, which happens without a change of the roster."""
    return NEVER_S if bearer.delegation is None else bearer.delegation.expires_s or NEVER_S


def _has_rules(bearer: Bearer) -> bool:
    return bearer.delegation is not None and bool(bearer.delegation.access_rules)


def _names(view: RosterView, bearer: Bearer) -> frozenset[str]:
    """Return the groups with which container ACLs may refer to a user by name.

    Names are unique only within a domain. A name that is also the id of another user or project
    refers to that one.
    """
    project, user = bearer.project, bearer.user
    if project is None or {project.domain_id, user.domain_id} != {DEFAULT_DOMAIN_ID}:
        return frozenset()
    namesakes = find_project(view, project.name), find_user(view, user.name)
    if namesakes[0] not in (None, project) or namesakes[1] is not None:
        return frozenset()
    projects, users = (bearer.target[1:], project.name, "*"), (bearer.user_id, user.name, "*")
    return frozenset(
        f"{one}:{other}"
        for one in projects
        for other in users
        if one == project.name or other == user.name
    )


def _takes_names(tokens: Tokens, path: str, own_account: str) -> bool:
    """Return whether ACLs by name apply: in the caller's own account or in the default domain."""
    account = f"{path}///".split("/", 3)[2]
    if account == own_account:
        return True
    with tokens.roster.view() as view:
        project = find_project(view, account.removeprefix(ACCOUNT_PREFIX))
    return project is not None and project.domain_id == DEFAULT_DOMAIN_ID


def _lowered(names: tuple[str, ...]) -> frozenset[str]:
    return frozenset(name.lower() for name in names)


def _without_account(identity: Identity) -> Identity:
    """Return an identity without ownership of the account, because a service's token is missing."""
    return identity._replace(groups=identity.groups - {identity.account})
