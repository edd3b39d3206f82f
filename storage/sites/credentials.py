"""Credentials from outside the store: users.toml, and identity's projects and EC2 keys.

A standby *inherits* them as one sealed document, and accepts them besides its own. It passes them
on to its own standby, so they survive failing back to a rebuilt site.
"""

from __future__ import annotations

import hmac
import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple, Protocol

from atoll.world import wall_s
from storage.auth.authenticator import ANY_USE, Authenticator, Grant, Identity, Use
from storage.auth.keys import AccessKey, Keys
from storage.auth.static_users import identity_of
from storage.auth.suspensions import Projects, ProjectState
from storage.auth.users_file import User
from storage.model.errors import UnavailableError
from storage.model.sites import is_selected
from storage.node.documents import ATTEMPTS_MAX, ClusterDocument
from storage.sites.site import Site

DOCUMENT: Final = ClusterDocument("site-credentials", "application/x-atoll-credentials-1")
USER: Final = "user"
KEY: Final = "key"
PROJECT: Final = "project"


class Credential(NamedTuple):
    """A user, an EC2 key, or the state of a project.

    Attributes:
        origin: the id of the cluster that defines it.
        fields: JSON.
    """

    origin: str
    kind: str
    name: str
    account: str
    fields: str


class ProjectSource(Keys, Projects, Protocol):
    """An entry of `atoll.registry.USERS`."""

    def revision(self) -> bytes:
        """Return a value that changes whenever a project or key does."""

    def accounts(self) -> list[str]:
        """Return the accounts of all projects."""

    def keys_of(self, account: str) -> list[tuple[str, str, str]]:
        """Return the id of each of an account's keys, with its user's name and id."""


async def own_credentials(site: Site, sources: Sequence[ProjectSource]) -> list[Credential]:
    """Return the credentials that this cluster defines."""
    rows: list[tuple[str, str, str, object]] = [
        (USER, user.name, user.account, user) for user in site.users().values()
    ]
    for source in sources:
        for account in source.accounts():
            is_enabled = source.project_state(account) is ProjectState.ENABLED
            rows.append((PROJECT, account, account, is_enabled))
            for key_id, user_name, _ in source.keys_of(account):
                if key := await source.find(key_id):
                    fields = key.secret, key.identity, key.identity_policies, key.id, user_name
                    rows.append((KEY, key_id, account, fields))
    return [
        Credential(site.cluster_id, *row[:3], json.dumps(row[3], default=sorted)) for row in rows
    ]


async def read_credentials(site: Site) -> list[Credential]:
    """Return the inherited credentials."""
    return _decode(site, (await DOCUMENT.read(site.store))[0])


async def update_credentials(
    site: Site, change: Callable[[list[Credential]], list[Credential]]
) -> None:
    """Change the inherited credentials atomically."""
    for _ in range(ATTEMPTS_MAX):
        sealed, write_id = await DOCUMENT.read(site.store)
        new = change(old := _decode(site, sealed))
        sealed = site.seal(json.dumps(new).encode())
        if new == old or await DOCUMENT.replace(site.store, sealed, write_id):
            return
    raise DOCUMENT.contended()


async def inherit(site: Site, accounts: Sequence[str], offered: Iterable[Credential]) -> None:
    """Replace the inherited credentials of some accounts.

    Raises:
        UnavailableError: a user's keys would get the rights of a different user of that name.
    """
    new = [c for c in offered if c.origin != site.cluster_id and is_selected(accounts, c.account)]
    own = site.users()
    for user in inherited_users(new):
        if identity_of(own.get(user.name, user)) != identity_of(user):
            raise UnavailableError(
                f"user {user.name} has another account, roles or groups in this site's users.toml"
            )
    await update_credentials(
        site, lambda old: [c for c in old if not is_selected(accounts, c.account)] + new
    )


def inherited_users(credentials: Iterable[Credential]) -> list[User]:
    """Return the users among some credentials. Several may have the same name."""
    return [User(*_with_sets(json.loads(c.fields))) for c in credentials if c.kind == USER]


class Inherited:
    """Accepts inherited credentials, as the entries of `atoll.registry.USERS` do theirs.

    Attributes:
        users: the site's own users, and the inherited ones that have other names.
        issuer: the authenticator of `users`.
    """

    token_prefixes: tuple[str, ...] = ()
    challenges: tuple[str, ...] = ()
    issuer: Authenticator

    def __init__(
        self,
        site: Site,
        credentials: Sequence[Credential],
        projects: Sequence[Projects],
    ) -> None:
        self._clock = site.store.world.clock
        self._own_projects = projects
        self.users = dict(site.users())
        self._namesakes = [
            user
            for user in inherited_users(credentials)
            if identity_of(self.users.setdefault(user.name, user)) == identity_of(user)
        ]
        self._keys = {
            user.access_key: AccessKey(user.access_key, user.secret_key, identity_of(user))
            for user in self._namesakes
            if user.access_key
        }
        self._holders: dict[str, list[tuple[str, str, str]]] = {}
        self._projects: dict[str, bool] = {}
        for _, kind, name, account, fields in credentials:
            if kind == PROJECT:
                self._projects.setdefault(account, json.loads(fields))
            elif kind == KEY:
                secret, identity, policies, user_id, user_name = json.loads(fields)
                identity = Identity(*_with_sets(identity))
                policies = None if policies is None else tuple(policies)
                self._keys[name] = AccessKey(name, secret, identity, policies, id=user_id)
                self._holders.setdefault(account, []).append((name, user_name, user_id))

    async def authenticate(self, user: str, key: str) -> Grant | None:
        """Let a user log in with the key from the other site."""
        given = key.encode(errors="surrogateescape")
        for other in self._namesakes:
            if other.name == user and hmac.compare_digest(other.key.encode(), given):
                return await self.issuer.authenticate(user, self.users[user].key)
        return None

    async def identify(self, token: str, use: Use = ANY_USE) -> Identity | None:
        """Return None: tokens are valid at one site only."""
        return None

    async def key_of(self, token: str) -> AccessKey | None:
        """Return None, as `identify` does."""
        return None

    async def find(self, access_key: str) -> AccessKey | None:
        """Return a valid key."""
        key = self._keys.get(access_key)
        return key if key and key.identity.expires_s > wall_s(self._clock) else None

    def keys_of(self, account: str) -> list[tuple[str, str, str]]:
        """See `ProjectSource`."""
        return self._holders.get(account, [])

    def project_state(self, account: str) -> ProjectState | None:
        """Return the state of a project, unless this site has one with the same id."""
        own = {source.project_state(account) for source in self._own_projects}
        if account not in self._projects or own - {None, ProjectState.MISSING}:
            return None
        return ProjectState.ENABLED if self._projects[account] else ProjectState.DISABLED


def _decode(site: Site, sealed: str | None) -> list[Credential]:
    return [Credential(*row) for row in json.loads(site.unseal(sealed))] if sealed else []


def _with_sets(fields: list[Any]) -> list[Any]:
    return [frozenset(field) if isinstance(field, list) else field for field in fields]
