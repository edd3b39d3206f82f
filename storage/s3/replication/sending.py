"""Sends an object, and later changes of its metadata, to a bucket of another store."""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from atoll.aws.xml import XmlError, document, parse
from atoll.log import get_logger
from atoll.world import World, wall_s
from storage.model.errors import ObjectMissingError
from storage.model.link import is_link
from storage.model.lock import HOLD
from storage.model.object import ObjectRecord
from storage.proxy.content.access import BrokenReferenceError
from storage.proxy.content.reading import ObjectContent
from storage.s3.access.acl import ACL, Acl, Grant, parse_acl, private
from storage.s3.access.acl_request import acl_to_xml
from storage.s3.access.owner import canonical_id
from storage.s3.attributes.headers import object_headers
from storage.s3.attributes.retention import format_date, retention_of
from storage.s3.attributes.tags import TAGS, tags_of, to_xml
from storage.s3.encryption.seal import Mode, seal_of
from storage.s3.events.task import (
    TaskDeclinedError,
    TaskFailedError,
    TaskHopelessError,
    TaskRefusedError,
)
from storage.s3.replication.parts import DEFAULT_LIMITS, PartLimits
from storage.s3.replication.progress import SUPERSEDED
from storage.s3.replication.receiving import HEADER, Origin, origin_of
from storage.s3.replication.remote import RemoteBucket
from storage.s3.replication.source import Source
from storage.s3.replication.upload import upload

_SENT_HEADERS = (
    b"content-",
    b"cache-control",
    b"expires",
    b"x-amz-meta-",
    b"x-amz-website-",
)
log = get_logger(part="replication")


class Receipt(NamedTuple):
    """The version id and ETag of a replica; each is empty if the destination did not send it."""

    version: str
    etag: str = ""


class Sender:
    """Sends to one destination.

    Args:
        world: provides the clock.
        remote: the destination bucket.
        limits: its limits for parts.
    """

    def __init__(
        self,
        world: World,
        remote: RemoteBucket,
        limits: PartLimits = DEFAULT_LIMITS,
    ) -> None:
        self._clock = world.clock
        self._remote = remote
        self._limits = limits

    async def send_object(self, content: ObjectContent, origin: Origin | None = None) -> Receipt:
        """Send a version with all its attributes.

        On cancel: it may have arrived or not. It may safely be sent again.

        Args:
            origin: the write that it counts as at another Atoll; by default its own.

        Raises:
            TaskFailedError: it may not have arrived. SealedError, PayloadLostError,
                ObjectMissingError: the object cannot be read.
        """
        record = content.named
        try:
            return await self._send_content(content, origin or origin_of(record))
        except ObjectMissingError as error:
            if not is_link(record):
                raise
            raise BrokenReferenceError(f"the target of {record.name} was replaced") from error

    async def _send_content(self, content: ObjectContent, origin: Origin) -> Receipt:
        record, headers = content.named, self._headers(content) | {HEADER: str(origin)}
        source = Source(content, await content.manifest())
        spans = source.parts(self._limits)
        if spans:
            answer = await upload(self._remote, record.name, headers, source, spans)
        else:
            headers |= await source.digest()
            body, size_bytes = source.read(), content.record.size_bytes
            answer = await self._remote.ask("PUT", record.name, None, headers, body, size_bytes)
        if answer.status == 404:
            raise TaskFailedError("the destination is not there")
        version = answer.headers.get("x-amz-version-id", "")
        if answer.status == 412:
            return Receipt(version or SUPERSEDED)
        if ACL in record.system:
            await self.send_acl(record, version)
        return Receipt(version, answer.headers.get("etag", "").strip('"'))

    async def send_marker(self, marker: ObjectRecord, origin: Origin | None = None) -> None:
        """Delete an object at the destination, as it was deleted here, if it still exists."""
        if await self.exists(marker.name):
            headers = {HEADER: str(origin or origin_of(marker))}
            await self._remote.ask("DELETE", marker.name, None, headers)

    async def exists(self, key: str) -> bool:
        """Return whether the destination has a current object; raises if it does not say."""
        try:
            return (await self._remote.ask("HEAD", key)).status != 404
        except TaskDeclinedError:
            # A key that may not read objects may still read tags, but not every store has those.
            with suppress(TaskRefusedError):
                answer = await self._remote.ask("GET", key, {"tagging": ""})
                if answer.status != 404 or b"NoSuchKey" in answer.body:
                    return answer.status != 404
            raise

    async def send_tags(self, record: ObjectRecord, version: str) -> None:
        """Send the current tags of a version."""
        body = document("Tagging", to_xml(tags_of(record)))
        await self._change(record.name, "tagging", version, body)

    async def send_retention(self, record: ObjectRecord, version: str) -> None:
        """Send the current retention of a version. If it was removed here, it is removed there."""
        retention = retention_of(record.system)
        body = document("Retention", () if retention is None else retention.to_xml())
        bypass = {"x-amz-bypass-governance-retention": "true"}
        await self._change(record.name, "retention", version, body, bypass)

    async def send_hold(self, record: ObjectRecord, version: str) -> None:
        """Send the current legal hold of a version."""
        body = document("LegalHold", (("Status", record.system.get(HOLD, "OFF")),))
        await self._change(record.name, "legal-hold", version, body)

    async def send_acl(self, record: ObjectRecord, version: str) -> None:
        """Send the current access control list of a version, with its owner at the destination.

        A store that does not support such lists, or does not know the grantees, keeps its own list,
        which is stricter.
        """
        query = {"acl": "", **_named(version)}
        try:
            answer = await self._remote.ask("GET", record.name, query)
            if answer.status != 200:
                return
            held = parse(answer.body, "AccessControlPolicy").find("Owner")
            owner = "" if held is None else held.value("ID") or ""
            body = document("AccessControlPolicy", acl_to_xml(_owned_by(owner, record), {}))
            await self._remote.ask("PUT", record.name, query, None, body)
        except (TaskRefusedError, XmlError) as error:
            log.warning("cannot replicate an object's ACL", object=record.name, reason=str(error))

    async def reconnect(self, remote: RemoteBucket) -> None:
        """Use another address or key. No request may be running."""
        former, self._remote = self._remote, remote
        await former.aclose()

    async def aclose(self) -> None:
        """Close the connection."""
        await self._remote.aclose()

    async def _change(
        self,
        key: str,
        what: str,
        version: str,
        body: bytes,
        headers: dict[str, str] | None = None,
    ) -> None:
        await self._remote.ask("PUT", key, {what: "", **_named(version)}, headers, body)

    def _headers(self, content: ObjectContent) -> dict[str, str]:
        """Return an object's headers, which are the same for every way of sending it."""
        record = content.named  # a link has its own tags and locks
        seal = seal_of(content.record.system) or seal_of(record.system)
        if seal is not None and seal.mode is Mode.CUSTOMER:
            raise TaskHopelessError("the customer has the key")
        headers = {
            name.decode("latin-1").lower(): value.decode("latin-1")
            for name, value in object_headers(content.record)
            if name.lower().startswith(_SENT_HEADERS)
        }
        if seal is not None:
            headers["x-amz-server-side-encryption"] = seal.mode.value  # the destination has the key
        if record.system.get(TAGS):
            headers["x-amz-tagging"] = record.system[TAGS]
        if HOLD in record.system:
            headers["x-amz-object-lock-legal-hold"] = record.system[HOLD]
        retention = retention_of(record.system)
        if retention is not None and retention.until_s > wall_s(self._clock):
            headers["x-amz-object-lock-mode"] = retention.mode
            headers["x-amz-object-lock-retain-until-date"] = format_date(retention.until_s)
        return headers


def _named(version: str) -> dict[str, str]:
    return {"versionId": version} if version else {}


def _owned_by(owner: str, record: ObjectRecord) -> Acl:
    """Return an object's access control list with another owner."""
    held = record.system.get(ACL)
    acl = parse_acl(held) if held else private(canonical_id(record.account))
    grants = (
        Grant(owner if grant.grantee == acl.owner else grant.grantee, grant.permission)
        for grant in acl.grants
    )
    return Acl(owner, tuple(grants))
