"""Reads an account of Swift as the source of an import."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import unquote

from atoll.world import World
from storage.importer.source import (
    NULL,
    SHORT_BYTES_MAX,
    Content,
    Description,
    Findings,
    Scan,
    Settings,
    SourceAddress,
    SourceChangedError,
    SourceDownError,
    SourceEntry,
    SourceError,
    SourcePage,
    content_of,
    range_header,
)
from storage.importer.swift_client import SwiftClient
from storage.model.header_text import decode, is_true
from storage.model.imports import source_version
from storage.model.link import STATIC_LARGE, TARGET, TARGET_ACCOUNT, TARGET_ETAG, TARGET_SIZE
from storage.model.object import ObjectRecord
from storage.model.policies import Policies
from storage.model.swift_times import parse_decimal
from storage.proxy.engine import Attributes
from storage.s3.access.publication import CUSTOM, READ_ACL, WRITE_ACL, entries_of, is_public_entry
from storage.s3.marks import ON, VERSIONING
from storage.swift.access.acl import clean_account_acl, clean_container_acl
from storage.swift.metadata import (
    ACCOUNT_PREFIX,
    CONTAINER_PREFIX,
    OBJECT_PREFIX,
    OBJECT_SYSTEM_HEADERS,
)
from storage.swift.version_names import FLAGS
from storage.swift.versions.versioning import DELETE_MARKER_TYPE

PAGE: Final = 1000
_SYSTEM: Final = (*OBJECT_SYSTEM_HEADERS, TARGET, TARGET_ACCOUNT, TARGET_ETAG, TARGET_SIZE)
_ITSELF: Final = {"multipart-manifest": "get", "symlink": "get"}
"""Selects a manifest or a link, and not what it stands for."""
_ACLS: Final[Mapping[str, Callable[[str], str]]] = {
    "x-account-access-control": clean_account_acl,
    "x-container-read": lambda text: clean_container_acl(text, for_write=False),
    "x-container-write": lambda text: clean_container_acl(text, for_write=True),
}


class SwiftSource:
    """An account of Swift; `storage.importer.source.Source` describes the methods."""

    def __init__(self, world: World, address: SourceAddress, secret: str) -> None:
        self._client = SwiftClient(world, address, secret)
        self._account = unquote(address.storage_url.rstrip("/").rpartition("/")[2])

    async def account(self) -> Settings:
        """Return the account's metadata and ACL."""
        return _settings(_texts((await self._client.request("HEAD")).headers), ACCOUNT_PREFIX)

    async def buckets(self) -> list[str]:
        """Return the names of all containers."""
        names: list[str] = []
        while True:
            marker = names[-1] if names else ""
            page = [str(line.get("name")) for line in await self._list("", {"marker": marker})]
            if not page:
                return names
            if page[-1] <= marker:
                raise SourceError("the source sent a listing that does not advance")
            names += page

    async def settings(self, bucket: str, policies: Policies) -> Settings:
        """Return a container's metadata, ACLs and versioning."""
        headers = _texts((await self._client.request("HEAD", bucket)).headers)
        settings = _settings(headers, CONTAINER_PREFIX)
        _omit_grants_of_s3(settings)
        settings.values.update({name: headers[name] for name in FLAGS if name in headers})
        if "x-versions-enabled" in headers:
            is_on = is_true(headers["x-versions-enabled"].encode())
            settings.values[VERSIONING] = ON if is_on else "Suspended"
        if headers.get("x-container-sync-to"):
            settings.omissions.append("its synchronization; configure the realm, and set it again")
        return settings

    async def page(
        self, bucket: str, scan: Scan, limit: int, following: Mapping[str, str]
    ) -> SourcePage:
        """Return a page of a listing."""
        query = {"prefix": scan.prefix, "delimiter": scan.delimiter, "limit": str(limit)}
        query |= following or {"marker": scan.after}
        query |= {"versions": "true"} if scan.has_versions else {}
        lines = await self._list(bucket, query)
        try:
            entries = [self._entry(line) for line in lines]
        except (KeyError, TypeError, ValueError, AttributeError, OverflowError) as error:
            raise SourceError(f"the source sent an invalid listing: {error!r}") from error
        if len(entries) < limit:
            return SourcePage(entries, {})
        markers = {"marker": entries[-1].name}
        if scan.has_versions and entries[-1].version:
            markers["version_marker"] = entries[-1].version
        if markers == following:
            raise SourceError("the source sent a listing that does not advance")
        return SourcePage(entries, markers)

    async def probe(self, bucket: str, name: str, version: str = "") -> SourceEntry | None:
        """Swift hides no names from its listings."""
        return None

    async def describe(self, record: ObjectRecord) -> Description:
        """Return the attributes of a version."""
        path, query = f"{record.container}/{record.name}", _selecting(record) | _ITSELF
        return self._description(record, (await self._client.request("HEAD", path, query)).headers)

    async def examine_bucket(self, bucket: str) -> Findings:
        """Look for a storage policy other than the default one."""
        findings = Findings([], ["users (Swift does not list them)"])
        policy = _texts((await self._client.request("HEAD", bucket)).headers).get(
            "x-storage-policy"
        )
        if policy is None:
            findings.unexamined.append("storage policies (the source does not name them)")
        elif policy not in await self._default_policies():
            findings.found.append(f"its storage policy {policy!r}; it gets the default one here")
        return findings

    async def examine_version(self, record: ObjectRecord) -> Findings:
        """Swift's objects have neither ACLs nor additional checksums."""
        return Findings([], [])

    @asynccontextmanager
    async def read(
        self, record: ObjectRecord, span: tuple[int, int] | None = None, part: int = 0
    ) -> AsyncIterator[Content]:
        """Read a version or a range of it. Swift has no parts."""
        is_joined = span is not None and STATIC_LARGE in record.system
        query = _selecting(record) | ({} if is_joined else _ITSELF)
        if "?version-id=" in record.system.get(TARGET, ""):
            query.pop("symlink", None)  # a plain listing shows a link to the current version
        is_short = (record.size_bytes if span is None else span[1] - span[0]) <= SHORT_BYTES_MAX
        async with self._client.download(
            f"{record.container}/{record.name}", query, range_header(span), is_short=is_short
        ) as download:
            status, headers, _ = download.answer
            content = content_of(status, headers, download, span)
            yield content._replace(description=self._description(record, headers))

    async def aclose(self) -> None:
        """Close all connections."""
        await self._client.aclose()

    async def _default_policies(self) -> list[str]:
        """Return the name of the default storage policy, unless the source hides it."""
        try:
            policies = json.loads(await self._client.info())["swift"]["policies"]
            return [policy["name"] for policy in policies if policy.get("default")]
        except SourceDownError:
            raise
        except (SourceError, LookupError, TypeError, ValueError, AttributeError, RecursionError):
            return []

    async def _list(self, path: str, query: Mapping[str, str]) -> list[dict[str, Any]]:
        sent = {name: value for name, value in query.items() if value}
        answer = await self._client.request("GET", path, {"limit": str(PAGE), **sent, **_JSON})
        try:
            lines = [dict(line) for line in json.loads(answer.body or b"[]")]
            json.dumps(lines, ensure_ascii=False).encode()  # JSON can hold text that UTF-8 cannot
            return lines
        except (TypeError, ValueError, RecursionError) as error:
            raise SourceError(f"the source sent an invalid listing: {error}") from error

    def _entry(self, line: Mapping[str, Any]) -> SourceEntry:
        if "subdir" in line:
            return SourceEntry(str(line["subdir"]))
        moment = datetime.fromisoformat(line["last_modified"]).replace(tzinfo=UTC)
        modified = parse_decimal(f"{moment.timestamp():.5f}")
        if modified is None:
            raise ValueError(line["last_modified"])
        system = {STATIC_LARGE: str(line["hash"])} if "slo_etag" in line else {}
        if "symlink_path" in line:
            _, _, account, system[TARGET] = line["symlink_path"].split("/", 3)
            if unquote(account) != self._account:
                system[TARGET_ACCOUNT] = account
        return SourceEntry(
            str(line["name"]),
            str(line.get("version_id", NULL)),
            modified,
            int(line["bytes"]),
            line.get("slo_etag", line["hash"]).strip('"'),
            line["content_type"] == DELETE_MARKER_TYPE and "version_id" in line,
            str(line["content_type"]),
            system,
        )

    def _description(self, record: ObjectRecord, raw: Mapping[str, str]) -> Description:
        headers = _texts(raw)
        etag = headers.get("etag", "").strip('"')
        if etag not in (record.etag, record.system.get(STATIC_LARGE)):
            raise SourceChangedError("its ETag at the source is not the listed one")
        metadata = {
            name.removeprefix(OBJECT_PREFIX): value
            for name, value in headers.items()
            if name.startswith(OBJECT_PREFIX)
        }
        system = {name: headers[name] for name in _SYSTEM if name in headers}
        expiry = system.get("x-delete-at", "0")
        if not (expiry.isascii() and expiry.isdigit() and len(expiry) <= 10):
            raise SourceError("the source sent an invalid X-Delete-At")
        if unquote(system.get(TARGET_ACCOUNT, "")) == self._account:
            del system[TARGET_ACCOUNT]  # the account may have another name here
        content_type = headers.get("content-type", record.content_type)
        if is_true(headers.get(STATIC_LARGE, "").encode()):
            system[STATIC_LARGE] = record.system.get(STATIC_LARGE, etag)
            content_type = record.content_type  # the answer has the type of the manifest
        return Description(Attributes(content_type, metadata, system))


_JSON: Final = {"format": "json"}


def _texts(headers: Mapping[str, str]) -> dict[str, str]:
    return {
        decode(name.encode("latin-1", "replace")): decode(value.encode("latin-1"))
        for name, value in headers.items()
    }


def _selecting(record: ObjectRecord) -> dict[str, str]:
    version = source_version(record)
    return {"version-id": version} if version else {}


def _settings(headers: Mapping[str, str], prefix: str) -> Settings:
    settings = Settings({name: headers[name] for name in headers if name.startswith(prefix)}, [])
    for name, clean in _ACLS.items():
        try:
            if name in headers:
                settings.values[name] = clean(headers[name])
        except ValueError as error:
            settings.omissions.append(f"{name}: {error}")
            settings.unreadable[name] = str(error)
    return settings


def _omit_grants_of_s3(settings: Settings) -> None:
    """Remove the public entries that another Atoll shows for S3 rules, which are not imported."""
    for name in (READ_ACL, WRITE_ACL):
        entries = entries_of(settings.values.get(name, ""))
        if CUSTOM in entries:
            kept = (one for one in entries if one != CUSTOM and not is_public_entry(one))
            settings.values[name] = ",".join(kept)
            settings.omissions.append(f"the public access in {name}, which depends on S3's rules")
