"""Containers: GET, HEAD, PUT, POST, DELETE."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from storage.model.container import SYNC_TO, ContainerRecord
from storage.model.errors import ContainerNotEmptyError
from storage.model.swift_times import decimal, http_date, whole_seconds
from storage.proxy.engine import Engine
from storage.s3.access.publication import READ_ACL, WRITE_ACL
from storage.s3.access.publisher import Publisher
from storage.s3.attributes.versions import is_versioned
from storage.s3.bucket_defaults import BucketDefaults
from storage.s3.configuration import Configurations
from storage.s3.errors import S3Error
from storage.s3.marks import ON, VERSIONING
from storage.swift.accounts import listing_headers
from storage.swift.changes import container_changes
from storage.swift.conditions import write_condition
from storage.swift.listing import choose_format, read_query, write_objects
from storage.swift.metadata import MetadataRules, show
from storage.swift.quotas import check_container_quotas
from storage.swift.request import Request, existing
from storage.swift.response import Header, Response, SwiftError, page, refuse
from storage.swift.settings import SwiftSettings
from storage.swift.sync.notes import note
from storage.swift.sync.realms import SYNC_KEY, Realms
from storage.swift.target import Target
from storage.swift.version_names import FLAGS
from storage.swift.versions.location import location_changes
from storage.swift.versions.versioning import container_header, versioning_change


class Containers:
    """Handles requests for containers.

    Args:
        rules: the limits of metadata.
        settings: limits.
        realms: the clusters with which containers can be synchronized.
    """

    def __init__(
        self,
        engine: Engine,
        rules: MetadataRules,
        settings: SwiftSettings,
        realms: Realms,
        defaults: BucketDefaults,
    ) -> None:
        self._engine = engine
        self._rules = rules
        self._settings = settings
        self._realms = realms
        self._defaults = defaults
        self._publisher = Publisher(engine, Configurations(engine))

    async def read(self, request: Request) -> Response:
        """GET and HEAD: counters, metadata, and the objects."""
        form = choose_format(request.parameters, request.headers.get(b"accept", b""))
        query = read_query(request.parameters, self._settings.listing_entries_max, of_objects=True)
        record = existing(request)
        headers = await self.headers(record, owner=request.is_owner)
        headers += listing_headers(request, form)
        if request.method == "HEAD":
            return Response(204, headers)
        entries = await self._engine.list_objects(record, query)
        body = write_objects(entries, record.account, record.name, form)
        return Response(200 if body else 204, headers, body)

    async def create(self, request: Request) -> Response:
        """PUT: create a container, or merge metadata into an existing one."""
        target, held = request.target, request.record
        changes = self._changes(request)
        policy = self._policy(request)
        size, longest = len(target.container.encode()), self._settings.container_name_bytes_max
        if size > longest:
            raise SwiftError(400, f"Container name length of {size} longer than {longest}")
        if len(target.account.encode()) > self._settings.account_name_bytes_max:
            raise SwiftError(404)
        if held is not None and policy is not None and policy != held.policy:
            raise SwiftError(409)
        if write_condition(request.headers) is not None and held is not None:
            raise SwiftError(412)
        changes |= await self._prepare_acls(request, changes)
        await self._announce(target, changes)
        account, name = target.account, target.container
        check = partial(self._check_again, request, changes)
        # These choose the container's versioning, or cannot be combined with it.
        if request.identity is None or any(map(changes.get, (VERSIONING, SYNC_TO, *FLAGS))):
            created = await self._engine.create_container(account, name, changes, policy, check)
        else:
            user = request.identity.user
            created = await self._defaults.create_container(
                account, name, user, changes, policy, check
            )
        await self._announce(target, changes)
        return page(201 if created else 202)

    async def change(self, request: Request) -> Response:
        """POST: merge metadata into a container."""
        changes = self._changes(request)
        target = existing(request)
        changes |= await self._prepare_acls(request, changes)

        def allows(current: ContainerRecord) -> bool:
            self._check_again(request, changes, current)
            return target.is_same_generation(current)

        await self._announce(request.target, changes)
        await self._engine.update_container(target.account, target.name, changes, allows)
        await self._announce(request.target, changes)
        return page(204)

    async def delete(self, request: Request) -> Response:
        """DELETE: remove an empty container."""
        record = existing(request)
        try:
            await self._engine.delete_container(
                record.account, record.name, record.is_same_generation
            )
        except ContainerNotEmptyError:
            if is_versioned(record):
                raise SwiftError(409, "Delete all versions before deleting container.") from None
            raise
        return page(204)

    def _changes(self, request: Request) -> dict[str, str]:
        held = request.record.values if request.record is not None else {}
        check_container_quotas(request.headers)
        # An ACL that is not stored can still be removed, because it may show grants of S3.
        removable = {READ_ACL: "", WRITE_ACL: "", **held}
        changes = container_changes(request.headers, removable, self._rules, owner=request.is_owner)
        changes |= location_changes(request.headers, held)
        changes |= versioning_change(request.headers, held)
        self._check_destination({**held, **changes})
        return changes

    def _check_again(
        self, request: Request, changes: Mapping[str, str], current: ContainerRecord
    ) -> None:
        """Refuse changes that conflict with what another request has set meanwhile."""
        location_changes(request.headers, current.values)
        versioning_change(request.headers, current.values)
        self._check_destination({**current.values, **changes})

    async def _prepare_acls(self, request: Request, changes: Mapping[str, str]) -> dict[str, str]:
        """Apply new ACLs to S3's public grants, and return the values to store.

        Raises:
            SwiftError: 403 because of Block Public Access; 409 if only S3 can revoke a grant.
        """
        acls = {name: changes[name] for name in (READ_ACL, WRITE_ACL) if name in changes}
        try:
            return await self._publisher.prepare_swift_acls(request.record, acls)
        except S3Error as error:
            raise refuse(error.message, error.status) from error

    def _check_destination(self, values: Mapping[str, str]) -> None:
        """Refuse to synchronize a container with another cluster if that is impossible.

        Raises:
            SwiftError: 400.
        """
        if not values.get(SYNC_TO):
            return
        if values.get(VERSIONING) == ON:
            text = (
                "Cannot configure container sync on a container with object versioning configured."
            )
            raise refuse(text)
        try:
            self._realms.find(values[SYNC_TO])
        except ValueError as error:
            raise refuse(str(error)) from error

    async def _announce(self, target: Target, changes: Mapping[str, str]) -> None:
        """If a change switches synchronization on, order that existing objects are sent, too.

        Call this before the change, which may take effect although the request fails. Call it again
        afterwards, because a keeper may have carried out the order with the old settings. If it
        has, and the request then fails, only the client's retry renews the order.
        """
        if changes.get(SYNC_TO) or changes.get(SYNC_KEY):
            await note(self._engine, target.account, target.container)

    def _policy(self, request: Request) -> int | None:
        """Return the number of the requested storage policy, or None."""
        asked = request.headers.get(b"x-storage-policy", b"").decode("latin-1")
        if not asked:
            return None
        policy = self._engine.policies.find(asked)
        if policy is None:
            raise refuse(f"Invalid X-Storage-Policy '{asked}'")
        if policy.is_deprecated:
            raise refuse(f"Storage Policy '{policy.name}' is deprecated")
        return policy.number

    async def headers(self, record: ContainerRecord, *, owner: bool) -> list[Header]:
        """Return the headers that describe a container; the owner gets more of them."""
        counters = await self._engine.counters(record)
        policy = self._engine.policies.name_of(record.policy)
        acls = await self._publisher.swift_acls(record) if owner else {}
        return [
            (b"X-Container-Object-Count", b"%d" % counters.objects),
            (b"X-Container-Bytes-Used", b"%d" % counters.size_bytes),
            (b"X-Timestamp", decimal(record.written)),
            (b"Last-Modified", http_date(whole_seconds(record.modified))),
            (b"X-Storage-Policy", policy.encode()),
            (b"Accept-Ranges", b"bytes"),
            *show(record.values | acls, owner=owner),
            *container_header(record.values),
        ]
