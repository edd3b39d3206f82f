"""What a login needs besides the tables: the roster, token keys, hashing and the login throttle."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import ParamSpec, TypeVar

import trio

from atoll.crypto.cluster_secret import Secret
from atoll.failures import TooManyError
from atoll.oidc import Providers
from atoll.reconciler import Report
from atoll.sql import Database
from atoll.world import World
from identity.credentials.passwords import FOR_PEOPLE, Cost, hash_secret
from identity.credentials.sign_in_codes import SignInCodes
from identity.driver.loader import Directories
from identity.roster.entries import EntryKind
from identity.roster.file import RosterFile
from identity.roster.tokens import Tokens
from identity.service.login_throttle import LoginThrottle
from identity.service.publisher import catch_up
from identity.service.transactions import Transactions
from identity.settings import IdentitySettings
from storage.proxy.agreement.lease_notice import LeaseNotice

HASHES_AT_ONCE_MAX = 2
"""Each hash takes one core and 16 MiB for a quarter of a second."""
_NOT_FOR_GRANTS = (EntryKind.REVOCATION, EntryKind.TOKEN_KEYS, EntryKind.CATALOG, EntryKind.SHOWN)
"""Access keys do not depend on these entries."""
_CREDENTIALS = (EntryKind.KEY, EntryKind.USER, EntryKind.DELEGATION)
"""A new entry of these kinds does not affect the rights of existing access keys."""

P = ParamSpec("P")
T = TypeVar("T")


class Authenticator(Transactions):
    """Runs transactions, keeps the roster up to date with them, and hashes passwords.

    Attributes:
        roster: the copy of users, roles and keys against which tokens are validated.
        tokens: creates and reads tokens with the keys in the roster.
        sign_in_codes: the codes of sign-in links; None without a data folder.
        providers: the OpenID Connect providers that the administrator has configured.
        lease_notice: tells whether the store's grants rest on the roster.
    """

    def __init__(
        self,
        database: Database,
        roster: RosterFile,
        secret: Secret,
        settings: IdentitySettings,
        world: World,
        directories: Directories,
    ) -> None:
        super().__init__(database, secret, settings, world, directories)
        self.roster = roster
        self.tokens = Tokens(roster)
        self.sign_in_codes: SignInCodes | None = None
        self.providers: Providers = {}
        self.lease_notice: LeaseNotice | None = None
        self._guesses = LoginThrottle(settings.guesses_per_minute_max)
        self._hashing = trio.Semaphore(HASHES_AT_ONCE_MAX)
        self._publishing = trio.Lock()
        self._published = 0
        self._requested = 0
        self._enforced_revision: int | None = None

    async def publish(self) -> None:
        """Update the roster from the tables. Concurrent callers share one update."""
        self._requested += 1
        ticket = self._requested
        async with self._publishing:
            if self._published < ticket:
                covers = self._requested
                await self.read(catch_up, self.roster)
                self._published = covers

    async def publish_change(self, stale: Collection[str]) -> None:
        """Update the roster, and wait until no grant rests on the entries that were replaced.

        Args:
            stale: the names of the entries that a committed transaction has changed.
        """
        rights = {name for name in stale if not name.startswith(_NOT_FOR_GRANTS)}
        absent = rights - self._present(rights)
        await self.publish()
        created = {name for name in self._present(absent) if name.startswith(_CREDENTIALS)}
        if rights != created:
            await self._outlast_grants()

    async def enforce_changes(self) -> None:
        """Return once all changes that are committed by now apply, also to the store's grants.

        Whoever made a change may still be waiting for that, or may have been cut off.
        """
        await self.publish()
        if self.roster.revision() != self._enforced_revision:
            await self._outlast_grants()

    async def _outlast_grants(self) -> None:
        revision = self.roster.revision()
        if self.lease_notice is not None:
            await self.lease_notice.run_out()
        self._enforced_revision = revision

    def _present(self, names: Collection[str]) -> set[str]:
        with self.roster.view() as view:
            return {name for name in names if view.get(name.encode()) is not None}

    async def catch_up(self) -> None:
        """Apply changes that other processes have made so far, if they share the database."""
        if self.database.is_shared:
            await self.publish()

    async def refresh_roster(self) -> Report:
        """Apply changes by other processes, also those of commands on this machine."""
        await self.publish()
        return {}

    async def hash_password(self, password: str) -> str:
        """Return the hash of a password, to be stored."""
        cost = Cost(self.settings.password_cost_log2, FOR_PEOPLE.r, FOR_PEOPLE.p)
        return await self.run_slow(hash_secret, password, cost, self.world.random)

    def admit_guess(self, whose: str, address: str) -> None:
        """Check that another attempt at a secret is allowed.

        Args:
            whose: the user or credential, as named by the client.

        Raises:
            TooManyError: there were too many wrong attempts recently.
        """
        wait_s = self._guesses.wait_s(whose, address, self.world.clock.monotonic_s())
        if wait_s > 0:
            raise TooManyError("Too many failed attempts; try again later.", wait_s)

    def note_guess(self, whose: str, address: str) -> None:
        """Count a wrong attempt."""
        self._guesses.note(whose, address, self.world.clock.monotonic_s())

    async def run_slow(self, work: Callable[..., T], *arguments: object) -> T:
        """Run a function that hashes secrets, in a thread.

        Only a few run at once, so that other work gets CPU time.
        """
        async with self._hashing:
            return await self.world.threads.run(work, *arguments)
