"""The operator's actions on two sites. They change the site's record, and keepers do the work."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final, NamedTuple

import trio

from atoll.errors import OperatorError
from storage.importer.history import local_versions
from storage.importer.source import SourceError
from storage.model.container import ContainerRecord
from storage.model.features import SITES
from storage.model.sites import Subject, is_selected
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.node.site_record import (
    Checkpoint,
    Role,
    Rollback,
    ScanPosition,
    SiteRecord,
    read_site,
    update_site,
)
from storage.s3.iam.store import DirectoryStore
from storage.sites.exports import Exports
from storage.sites.lag import rollback_warnings
from storage.sites.listings import side_by_side
from storage.sites.marks import exchange_marks, find_rollback
from storage.sites.protocol import SECRET_BYTES, PrimaryClient, SiteReader
from storage.sites.recovery import RECOVERED
from storage.sites.site import Site
from storage.sites.uploads import UploadCopy
from storage.sites.walk import collections, walk

TOKEN_PREFIX: Final = "atoll-site-1-"  # noqa: S105
TOKEN_LIFETIME_MS: Final = 3_600_000
POLL_S: Final = 0.25


class Offer(NamedTuple):
    """A primary, as its token shows it; see `Primary.describe`.

    Attributes:
        usage: the containers, objects and bytes of each account.
    """

    url: str
    ca_pem: str
    token: bytes
    cluster_id: str
    accounts: Sequence[str]
    usage: Mapping[str, tuple[int, int, int]]
    peer: str
    has_standby: bool
    checkpoint: Sequence[Any]


class _Listed(NamedTuple):
    name: str
    subject: Subject
    summary: object


class Operations:
    """Methods raise OperatorError, or SourceError for the other site. They can be repeated."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self._store = site.store

    async def record(self) -> SiteRecord:
        """Return the site's record."""
        return (await read_site(self._store))[0]

    async def invite(self, accounts: Sequence[str]) -> str:
        """Return a token with which another site can follow some accounts, or all."""
        for account in accounts:
            if not is_selected((), account) or await self._store.accounts.find(account) is None:
                raise OperatorError(f"there is no account {account!r}; its name is like AUTH_demo")
        secret = self._store.world.random.randbytes(SECRET_BYTES)
        expires_ms = self.site.now_ms() + TOKEN_LIFETIME_MS
        invitation = self.site.seal(secret), expires_ms, sorted(set(accounts))
        await self._store.features.activate(SITES)
        await self._change((Role.ALONE, Role.PRIMARY), invitation=invitation)
        return TOKEN_PREFIX + secret.hex()

    async def examine(self, url: str, ca_pem: str, token: str) -> Offer:
        """Return what a token offers, if this site can follow it. This changes nothing."""
        if not re.fullmatch(f"{TOKEN_PREFIX}[0-9a-f]{{{2 * SECRET_BYTES}}}", token):
            raise OperatorError("the token is incomplete, or is not from `atoll site token`")
        secret = bytes.fromhex(token.removeprefix(TOKEN_PREFIX))
        async with aclosing(PrimaryClient(self._store.world, url, ca_pem, secret)) as client:
            offer = Offer(url, ca_pem, secret, **await client.call("describe"))
        record = await self.record()
        if offer.cluster_id == self.site.cluster_id:
            raise OperatorError("the token is from this site; run this command at the other one")
        is_peer = offer.cluster_id == record.peer
        if record.secret and not is_peer:
            command = "detach" if record.has_standby else "promote --force --keep-primary"
            raise OperatorError(f"this site is paired with another; run `atoll site {command}`")
        is_wider = not offer.accounts or (
            record.accounts and {*record.accounts} <= {*offer.accounts}
        )
        if not record.is_writable and not is_wider:
            raise OperatorError("the token must include all accounts that are read-only here")
        used = set(await DirectoryStore(self._store).accounts())
        for subject, _ in await collections(Exports(self.site, offer.accounts)):
            if subject.container and (container := await self._store.container(*subject[:2])):
                if container.is_importing:
                    raise OperatorError(f"{subject.path} is being imported; finish that first")
                if await self._store.list_versions(container, VersionQuery(1)):
                    used.add(subject.account)
        for account in sorted(used):
            was_shared = is_peer and is_selected(record.accounts, account)
            if was_shared and not offer.peer:
                raise OperatorError(
                    "the other site has no record of this one, so it has probably lost its data; "
                    "run `atoll site promote --force` here if needed, and let it follow this site"
                )
            if is_selected(offer.accounts, account) and not was_shared:
                raise OperatorError(
                    f"account {account} has objects or IAM users here, which following would "
                    "replace; choose other accounts with `atoll site token --account`"
                )
        return offer

    async def follow(self, offer: Offer) -> None:
        """Become the standby of an examined primary; return when this site is read-only."""
        site, world = self.site, self._store.world
        margin_ms = self._store.clock.margin_ms
        examined_ms = site.now_ms() - margin_ms
        secret = world.random.randbytes(SECRET_BYTES)
        await self._store.features.activate(SITES)
        async with aclosing(PrimaryClient(world, offer.url, offer.ca_pem, offer.token)) as client:
            await client.call("pair", site.cluster_id, secret)

        def change(old: SiteRecord) -> SiteRecord:
            # A site that was not paired with this one was empty a moment ago.
            keeps_from_ms: int | None = 0 if offer.cluster_id == old.peer else examined_ms
            checkpoint, complete_ms = Checkpoint(), 0
            is_same_pair = (offer.cluster_id, offer.peer) == (old.peer, site.cluster_id)
            if offer.accounts == old.accounts and is_same_pair:
                if old.has_standby:
                    checkpoint = Checkpoint(*offer.checkpoint)  # the logs here tell what it lacks
                elif old.role is Role.ALONE and old.complete_ms:
                    keeps_from_ms = old.since_ms - margin_ms  # its promotion was a drill
                elif old.role is Role.STANDBY:
                    keeps_from_ms, complete_ms = old.keeps_from_ms, old.complete_ms
            link = offer.accounts, offer.cluster_id, offer.url, offer.ca_pem, site.seal(secret)
            # An earlier attempt may have found a later write in the logs, and then closed them.
            new = SiteRecord(Role.JOINING, max(site.now_ms(), old.since_ms), *link)
            if is_same_pair:  # a new token must not hide that either site was restored
                new = new._replace(mark=old.mark, proposed=old.proposed)
                if not old.has_standby:
                    new = new._replace(rollback=old.rollback, needs_review=old.needs_review)
            return new._replace(
                holder=old.holder,
                renewals=old.renewals,
                checkpoint=checkpoint,
                complete_ms=complete_ms,
                keeps_from_ms=keeps_from_ms,
            )

        await update_site(self._store, change)
        await self.wait(lambda record: record.role is not Role.JOINING)

    async def check_switch(self) -> None:
        """Refuse a planned switch that could not finish."""
        record = await self.record()
        async with aclosing(self._primary(record)) as client:
            try:
                await _refuse_imports(client, "finish that first")
                theirs = await exchange_marks(client, record, record.mark)
            except SourceError as error:
                raise OperatorError(f"{error}; if it is lost, use --force") from error
        before, record = record, await self.record()
        if record.mark == before.mark and theirs not in (record.mark, record.proposed):
            # The keeper has not noticed it yet.
            record = record._replace(rollback=find_rollback(record.mark, theirs))
        if record.rollback:
            raise OperatorError(rollback_warnings(record)[0])
        if record.problem or record.scan is not None:
            reason = record.problem or "a full comparison is running"
            raise OperatorError(f"this site has not caught up: {reason}")

    async def switch(self) -> None:
        """Make the primary read-only, copy the rest, and take over."""
        await self.check_switch()
        record = await self.record()
        async with aclosing(self._primary(record)) as client:
            uploads = UploadCopy(self.site, client)
            await uploads.run(record.accounts)  # most parts, while clients can still write
            ticket = await client.call("settle", True)
            await self.wait(lambda now: now.scan is None and now.checkpoint.final >= ticket)
            await _refuse_imports(client, "run `atoll site promote --force` there, and finish that")
            await uploads.run(record.accounts)
        await self.promote()

    async def promote(self, *, demotes: bool = False) -> SiteRecord:
        """Accept writes, whatever the other site does.

        Args:
            demotes: keepers make the primary read-only as soon as they reach it.
        """
        record = await self.record()
        former = (record.url, record.ca_pem, record.secret) if demotes else None
        unlinked = {"secret": "", "url": "", "ca_pem": "", "problem": "", "former": former}
        link = {} if record.has_standby else unlinked
        if record.role is not Role.PROMOTING:
            roles = Role.JOINING, Role.STANDBY, Role.DEMOTED
            await self._change(roles, role=Role.PROMOTING, since_ms=self.site.now_ms(), **link)
        return await self.wait(lambda current: current.role is not Role.PROMOTING)

    async def detach(self) -> None:
        """Stop serving the standby, or stop trying to demote the former primary."""
        if (await self.record()).former is not None:
            await self._change((Role.ALONE,), former=None)
            return
        fields = {"secret": "", "invitation": None, "complete_ms": 0}
        reported = {"rollback": Rollback.NONE, "needs_review": False}
        await self._change((Role.PRIMARY,), role=Role.ALONE, **fields, **reported)

    async def acknowledge(self) -> None:
        """End the warnings that stay after a rollback."""

        def change(record: SiteRecord) -> SiteRecord:
            require_role(record, (Role.STANDBY, Role.ALONE))
            if record.role is Role.STANDBY and record.rollback:
                raise OperatorError("the comparison has not ended, so more may be set aside")
            if record.rollback:  # if this site follows again, it must still keep all that differs
                record = record._replace(rollback=Rollback.NONE, complete_ms=0)
            return record._replace(needs_review=False)

        await update_site(self._store, change)

    async def rescan(self) -> None:
        """Have the standby compare every version with the primary."""
        record = await self.record()
        resealed = self.site.seal(self.site.unseal(record.secret))  # so that its keeper restarts
        await self._change((Role.STANDBY,), scan=ScanPosition(), secret=resealed)

    async def wait(self, condition: Callable[[SiteRecord], bool]) -> SiteRecord:
        """Return the record once it meets a condition. The caller sets the deadline."""
        while not condition(record := await self.record()):
            await trio.sleep(POLL_S)
        return record

    async def verify(self, report: Callable[[Subject, str], None]) -> int:
        """Report what differs in the listings and settings; return the number of names."""
        record, count = await self.record(), 0
        async with aclosing(self._primary(record)) as client:
            kept = {container[1:3] for container in await self._recovered_buckets()}
            sides = _listed(Exports(self.site, record.accounts)), _listed(client)
            async with aclosing(side_by_side(*sides)) as names:
                async for _, ours, theirs in names:
                    count += 1
                    if ours != theirs and (theirs or ours[0].subject[:2] not in kept):
                        finding = "differs" if theirs else "only here"
                        report((ours or theirs)[0].subject, finding if ours else "missing here")
        return count

    async def recovered(self) -> AsyncGenerator[tuple[ContainerRecord, VersionEntry]]:
        """Yield the writes that were set aside, each with the bucket that has it now."""
        for container in await self._recovered_buckets():
            async for entry in local_versions(self._store, container):
                yield container, entry

    async def _recovered_buckets(self) -> list[ContainerRecord]:
        return [
            container
            for subject, _ in await collections(Exports(self.site, ()))
            if subject.container
            and (container := await self._store.container(*subject[:2]))
            and RECOVERED in container.values
        ]

    def _primary(self, record: SiteRecord) -> PrimaryClient:
        require_role(record, (Role.STANDBY,))
        secret = self.site.unseal(record.secret)
        return PrimaryClient(self._store.world, record.url, record.ca_pem, secret)

    async def _change(self, roles: Sequence[Role], **fields: Any) -> None:
        def change(record: SiteRecord) -> SiteRecord:
            require_role(record, roles)
            return record._replace(**fields)

        await update_site(self._store, change)


def require_role(record: SiteRecord, roles: Sequence[Role]) -> None:
    """Refuse a command that does not apply to the site's role."""
    if record.role not in roles:
        needed = " or ".join(f"'{role}'" for role in roles)
        raise OperatorError(f"this site has the role '{record.role}'; the command needs {needed}")


async def _refuse_imports(primary: PrimaryClient, remedy: str) -> None:
    if importing := await primary.call("imports"):
        raise OperatorError(f"{importing[0]} is being imported at the primary; {remedy}")


async def _listed(reader: SiteReader) -> AsyncGenerator[_Listed]:
    async with aclosing(walk(reader, ScanPosition())) as pages:
        async for page in pages:
            for subject, summary in page:
                yield _Listed("\0".join(subject[:3]), subject, summary)
