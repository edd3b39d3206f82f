"""Accounts: GET, HEAD, PUT, POST, DELETE."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from atoll.world import Clock, wall_ms
from storage.model.account import AccountRecord
from storage.model.errors import AccountMissingError
from storage.model.header_text import encode
from storage.model.row import Counters
from storage.model.swift_times import decimal
from storage.model.timestamp import at_milliseconds
from storage.proxy.engine import Engine
from storage.swift.changes import account_changes
from storage.swift.listing import Format, choose_format, read_query, write_containers
from storage.swift.metadata import MetadataRules, show
from storage.swift.quotas import account_quota_changes, show_account_quotas
from storage.swift.rate_limits import global_write_change
from storage.swift.request import Request
from storage.swift.response import Header, Response, SwiftError, page
from storage.swift.settings import SwiftSettings


class Accounts:
    """Handles requests for accounts.

    Args:
        rules: the limits of metadata.
        settings: limits.
        clock: physical time.
    """

    def __init__(
        self, engine: Engine, rules: MetadataRules, settings: SwiftSettings, clock: Clock
    ) -> None:
        self._engine = engine
        self._rules = rules
        self._settings = settings
        self._clock = clock

    async def read(self, request: Request) -> Response:
        """GET and HEAD: counters, metadata, and the containers.

        An account that does not exist looks empty, because the first write to it creates it.
        """
        account = self._account(request)
        form = choose_format(request.parameters, request.headers.get(b"accept", b""))
        query = read_query(request.parameters, self._settings.listing_entries_max, of_objects=False)
        found = await self._engine.account(account)
        headers = await self._headers(found, owner=request.is_owner)
        headers += listing_headers(request, form)
        if request.identity is not None and request.identity.account == account:
            headers += _domain_header(request.identity.domain)
        if request.method == "HEAD":
            return Response(204, headers)
        try:
            entries = await self._engine.list_containers(account, query) if found else []
        except AccountMissingError:  # deleted since it was read
            entries = []
        body = write_containers(entries, account, self._engine.policies, form)
        return Response(200 if body else 204, headers, body)

    async def create(self, request: Request) -> Response:
        """PUT: create an account, or merge metadata into an existing one."""
        existed = await self._change(request)
        return page(202 if existed else 201)

    async def change(self, request: Request) -> Response:
        """POST: merge metadata into an account; create the account if it does not exist."""
        await self._change(request)
        return page(204)

    async def delete(self, request: Request) -> Response:
        """DELETE: mark an account as deleted; the keeper removes its contents later.

        Requests with a query string are refused, because they may be misdirected bulk operations.
        """
        account = self._account(request)
        if request.query:
            raise SwiftError(400)
        await self._engine.delete_account(account)
        return page(204)

    async def _change(self, request: Request) -> bool:
        """Apply the metadata in a request; return whether the account already existed."""
        account = self._account(request)
        found = await self._engine.account_record(account)
        held = found.values if found else {}
        changes = account_changes(request.headers, held, self._rules)
        changes |= account_quota_changes(request, self._engine.policies)
        changes |= global_write_change(request)
        await self._engine.update_account(account, changes)
        return found is not None

    def _account(self, request: Request) -> str:
        account = request.target.account
        size, longest = len(account.encode()), self._settings.account_name_bytes_max
        if size > longest:
            raise SwiftError(400, f"Account name length of {size} longer than {longest}")
        return account

    async def _headers(
        self, found: tuple[AccountRecord, Counters] | None, *, owner: bool
    ) -> list[Header]:
        record, counters = found or (None, Counters())
        headers = list(_totals(b"X-Account-", counters))
        if record is not None and counters.rows:
            for number, of_policy in (await self._by_policy(record, counters)).items():
                name = encode(self._engine.policies.name_of(number).title())
                headers += _totals(b"X-Account-Storage-Policy-%b-" % name, of_policy)
        created = record.created if record else at_milliseconds(wall_ms(self._clock))
        headers += [(b"X-Timestamp", decimal(created)), (b"Accept-Ranges", b"bytes")]
        if record:
            headers += show(record.values, owner=owner)
            headers += show_account_quotas(record.values, self._engine.policies)
        return headers

    async def _by_policy(self, record: AccountRecord, counters: Counters) -> Mapping[int, Counters]:
        policies = self._engine.policies
        if len(policies.all) == 1:
            return {policies.default.number: counters}
        return await self._engine.counters_by_policy(record)


def _domain_header(domain: str) -> Iterator[Header]:
    """Yield the headers that name the account's domain, as Swift's `keystoneauth` does."""
    if domain:
        yield b"X-Account-Project-Domain-Id", encode(domain)


def _totals(prefix: bytes, counters: Counters) -> Iterator[Header]:
    yield prefix + b"Container-Count", b"%d" % counters.rows
    yield prefix + b"Object-Count", b"%d" % counters.objects
    yield prefix + b"Bytes-Used", b"%d" % counters.size_bytes


def listing_headers(request: Request, form: Format) -> Iterator[Header]:
    """Yield the headers of a listing's format."""
    yield b"Content-Type", form.content_type
    if b"format" not in request.parameters:
        yield b"Vary", b"Accept"
