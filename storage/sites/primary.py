"""Serves the calls of a standby, in the primary's workers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import msgpack
from blake3 import blake3

from atoll.crypto.sealer import NONCE_BYTES, UnsealError
from atoll.http import Receive, Scope, Send
from atoll.http.admission import SHED
from atoll.http.body import read_body
from storage.model.errors import StoreError, StoreFullError
from storage.model.features import SITE_MARKS
from storage.model.sites import Subject, is_selected
from storage.node.site_record import (
    Checkpoint,
    Mark,
    Role,
    Rollback,
    SiteRecord,
    read_site,
    update_site,
)
from storage.sites.change_feed import ChangeFeed
from storage.sites.credentials import (
    DOCUMENT,
    Credential,
    ProjectSource,
    own_credentials,
    read_credentials,
)
from storage.sites.exports import Exports
from storage.sites.protocol import NO_SUCH_OPERATION, PREFIX, Cipher
from storage.sites.site import Site
from storage.sites.uploads import list_uploads
from storage.sites.walk import collections

REQUEST_BYTES_MAX: Final = 1024 * 1024
REQUEST_AGE_MS_MAX: Final = 300_000
REPORT_INTERVAL_MS: Final = 3000
_WITH_TOKEN: Final = ("describe", "pair")
_WITH_SECRET: Final = (
    *("changes", "credentials", "states", "read", "children", "settle"),
    "imports",
    "uploads",
    "mark",
    "whole_state",
)
_BAD_TOKEN: Final = "the token is wrong, used or expired"  # noqa: S105
_NOT_STANDBY: Final = "the caller is not this site's standby; it needs a new token"


class _ForbiddenError(Exception):
    """The caller has no valid secret."""


class Primary:
    """The ASGI application. Each operation is a method that gets the site's record."""

    def __init__(self, site: Site, sources: Sequence[ProjectSource] = ()) -> None:
        self._site = site
        self._sources = sources
        self._feed = ChangeFeed(site)
        self._credentials: tuple[object, bytes, list[Credential]] = None, b"", []

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        operation = scope["raw_path"].decode("latin-1").removeprefix(PREFIX)
        if scope["method"] != "POST" or operation not in _WITH_TOKEN + _WITH_SECRET:
            status, body = 404, NO_SUCH_OPERATION
        elif SHED in scope:
            status, body = 503, b"this node is overloaded"
        elif (request := await read_body(receive, REQUEST_BYTES_MAX)) is None:
            status, body = 413, b"the request is too large"
        else:
            try:
                status, body = 200, await self._respond(operation, request)
            except _ForbiddenError as error:
                status, body = 403, str(error).encode()
            except StoreError as error:  # its message may contain names, and is not sealed
                status, body = 503, type(error).__name__.encode()
        headers = [(b"content-length", b"%d" % len(body))]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})

    async def _respond(self, operation: str, request: bytes) -> bytes:
        site, (record, _) = self._site, await read_site(self._site.store)
        sealed, refusal = record.secret if record.has_standby else "", _NOT_STANDBY
        if operation in _WITH_TOKEN:
            sealed, expires_ms, _ = record.invitation or ("", 0, ())
            sealed, refusal = sealed if site.now_ms() < expires_ms else "", _BAD_TOKEN
        try:
            cipher = Cipher(site.store.world, site.unseal_credential(sealed))
            sent_ms, arguments = cipher.open(request, operation.encode())
        except UnsealError:
            raise _ForbiddenError(refusal) from None
        if abs(site.now_ms() - sent_ms) > REQUEST_AGE_MS_MAX:
            raise _ForbiddenError("the clocks of the two sites differ by more than 5 minutes")
        result = await getattr(self, operation)(record, *arguments)
        return cipher.seal(result, request[:NONCE_BYTES])

    async def describe(self, record: SiteRecord) -> dict[str, object]:
        """Return what a token offers, and what this site has copied from its former primary."""
        accounts, usage = record.invitation[2] if record.invitation else (), {}
        for account in accounts or await self._feed.accounts():
            if is_selected(accounts, account) and (held := await self._site.store.account(account)):
                usage[account] = held[1][:3]
        return {
            "cluster_id": self._site.cluster_id,
            "accounts": accounts,
            "usage": usage,
            "peer": record.peer,
            "has_standby": record.has_standby,
            "checkpoint": record.checkpoint if record.scan is None else Checkpoint(),
        }

    async def pair(self, record: SiteRecord, peer: str, secret: bytes) -> None:
        """Use up the token, and accept only this standby from now on."""

        def change(current: SiteRecord) -> SiteRecord:
            invitation = current.invitation
            if invitation is None or invitation != record.invitation or not current.is_writable:
                raise _ForbiddenError(_BAD_TOKEN)
            now_ms, sealed = self._site.now_ms(), self._site.seal(secret)
            paired = SiteRecord(Role.PRIMARY, now_ms, invitation[2], peer, secret=sealed)
            if peer != current.peer:
                return paired
            return paired._replace(mark=current.mark, proposed=current.proposed)

        await update_site(self._site.store, change)

    async def changes(
        self, record: SiteRecord, before: Any, after: bytes, done: Any, complete_ms: int
    ) -> object:
        """Clear what is done; return more, the digest of the credentials, and `settled`."""
        if complete_ms > record.complete_ms + REPORT_INTERVAL_MS:
            await self._update(record, complete_ms=complete_ms)
        await self._feed.clear(done)
        page = await self._feed.read(Checkpoint(*before), after, record.accounts)
        if record.role is Role.DEMOTED:
            page = page._replace(checkpoint=page.checkpoint._replace(final=record.settled))
        return page, (await self.credentials(record))[0], record.settled

    async def mark(
        self,
        record: SiteRecord,
        expected: Any,
        new: Any,
        rollback: str,
        needs_review: bool,
        complete_ms: int,
    ) -> Mark:
        """Replace the expected mark, and store what the standby reports; return the mark."""

        def change(current: SiteRecord) -> SiteRecord:
            if current.secret != record.secret:
                raise _ForbiddenError(_NOT_STANDBY)
            # A former standby may have a proposal, which the other site may have accepted.
            if Mark(*expected) not in (current.mark, current.proposed):
                return current
            return current._replace(
                mark=Mark(*new),
                proposed=None,
                rollback=Rollback(rollback),
                needs_review=needs_review,
                complete_ms=complete_ms if rollback else current.complete_ms,
            )

        is_active = record.mark != Mark() or self._site.store.features.is_active(SITE_MARKS)
        if is_active and change(record) != record:
            with suppress(StoreFullError):  # a full primary must still serve its standby
                return (await update_site(self._site.store, change)).mark
        return record.mark

    async def credentials(self, record: SiteRecord) -> tuple[bytes, list[Credential]]:
        """Return the credentials of the followed accounts, after their digest."""
        site, revisions = self._site, [source.revision() for source in self._sources]
        revision = record.accounts, revisions, await DOCUMENT.write_id(site.store)
        if revision != self._credentials[0]:
            known = await own_credentials(site, self._sources) + await read_credentials(site)
            selected = [entry for entry in known if is_selected(record.accounts, entry.account)]
            self._credentials = revision, blake3(msgpack.packb(selected)).digest(), selected
        return self._credentials[1:]

    async def settle(self, record: SiteRecord, demotes: bool) -> int:
        """Have the keeper wait for running requests; return what `settled` will be after that."""

        def change(current: SiteRecord) -> SiteRecord:
            if current.secret != record.secret:
                raise _ForbiddenError(_NOT_STANDBY)
            role = Role.DEMOTED if demotes else current.role
            return current._replace(role=role, requested=current.requested + 1)

        return (await update_site(self._site.store, change)).requested

    async def states(self, record: SiteRecord, subjects: Any) -> object:
        """See `SiteReader`."""
        pairs = [(Subject(*subject), created) for subject, created in subjects]
        return await Exports(self._site, record.accounts).states(pairs)

    async def whole_state(self, record: SiteRecord, subject: Any, created: bytes) -> object:
        """See `Exports.whole_state`."""
        return await Exports(self._site, record.accounts).whole_state(Subject(*subject), created)

    async def read(self, record: SiteRecord, subject: Any, write_id: bytes, start: int) -> bytes:
        """See `SiteReader`."""
        return await Exports(self._site, record.accounts).read(Subject(*subject), write_id, start)

    async def children(self, record: SiteRecord, parent: Any, marker: Any) -> object:
        """See `SiteReader`."""
        return await Exports(self._site, record.accounts).children(Subject(*parent), marker)

    async def imports(self, record: SiteRecord) -> list[str]:
        """Return the followed buckets that are being imported."""
        return [
            subject.path
            for subject, _ in await collections(Exports(self._site, record.accounts))
            if subject.container
            and (container := await self._site.store.container(*subject[:2]))
            and container.is_importing
        ]

    async def uploads(self, record: SiteRecord, subject: Any, marker: Any) -> object:
        """See `list_uploads`."""
        store = self._site.store
        bucket = is_selected(record.accounts, subject[0]) and await store.container(*subject[:2])
        return await list_uploads(store, bucket, marker) if bucket else []

    async def _update(self, record: SiteRecord, **fields: Any) -> None:
        with suppress(StoreError):  # a full primary must still serve its standby
            await update_site(
                self._site.store,
                lambda now: now._replace(**fields) if now.secret == record.secret else now,
            )
