"""Creates the buckets of an import, and takes over their configuration.

A bucket remembers a hash of each setting that it got from the source. A repeated import replaces a
setting only if it still has that hash, so a change made here stays.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Final

from blake3 import blake3

from atoll.errors import OperatorError
from storage.auth.command_audit import CommandAudit, no_audit
from storage.importer.catalog import Import
from storage.importer.links import ImportLink, import_link
from storage.importer.source import DOCUMENT, Settings, SourceError
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError
from storage.model.imports import IMPORTED
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Engine
from storage.s3.configuration import Configurations
from storage.s3.errors import S3Error
from storage.s3.lifecycle.document import activate_features, parse_lifecycle
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.lifecycle.keep_deleted import RULE_ID
from storage.s3.marks import OBJECT_LOCK, VERSIONING
from storage.s3.names import BucketNames, is_addressable, is_marked

BASELINE: Final = "x-s3-import-settings"
"""In the metadata of a container or account: the hashes, as a JSON object."""


def _hash(value: str) -> str:
    return blake3(value.encode()).hexdigest(8) if value else ""


def merge_settings(here: Mapping[str, str], there: Settings) -> dict[str, str]:
    """Return the changes that bring settings up to date, including that of `BASELINE`."""
    baseline: dict[str, str] = json.loads(here.get(BASELINE) or "{}")
    changes: dict[str, str] = {}
    for name in sorted({*there.values, *baseline} - there.unreadable.keys()):
        local, remote = here.get(name, ""), there.values.get(name, "")
        if local == remote or _hash(local) == baseline.get(name, ""):
            baseline[name] = _hash(remote)
            changes |= {} if local == remote else {name: remote}
    text = json.dumps({name: value for name, value in baseline.items() if value})
    return changes if text == here.get(BASELINE, "{}") else changes | {BASELINE: text}


def mark_withdrawn(settings: Settings, container: ContainerRecord) -> None:
    """Count as unreadable what was imported, and what the source now claims not to implement.

    Raises:
        SourceError: that is true of versioning or object lock, on which the copy depends.
    """
    baseline = json.loads(container.values.get(BASELINE) or "{}")
    for name, reason in settings.unsupported.items():
        if name in baseline:
            if name in (VERSIONING, OBJECT_LOCK):
                raise SourceError(reason)
            settings.unreadable[name] = reason
            settings.omissions.append(reason)


async def settings_of(
    engine: Engine, container: ContainerRecord, there: Mapping[str, str]
) -> dict[str, str]:
    """Return a bucket's metadata, and those of its documents that an import deals with."""
    here, configurations = container.values, Configurations(engine)
    for name in {*there, *json.loads(here.get(BASELINE) or "{}")}:
        if name.startswith(DOCUMENT):
            data = await configurations.get(container, name.removeprefix(DOCUMENT), bytes)
            here[name] = "" if data is None else data.decode(errors="replace")
    return here


async def find_obstacle(engine: Engine, job: Import, name: str) -> str:
    """Return why a bucket cannot be imported; empty if it can."""
    is_s3 = job.source.kind == "s3"
    if not name or "/" in name or "\0" in name or (is_s3 and not is_addressable(name)):
        return "its name is not valid here"
    if is_s3 and await BucketNames(engine).is_others(name, job.account):
        return "another account has a bucket of this name"
    container = await engine.container(job.account, name)
    link = None if container is None else import_link(container)
    if link is not None and link.name != job.name:
        return f"it belongs to import {link.name}"
    if container is None or link is not None:
        return ""
    if IMPORTED in container.metadata:
        return "its import was finished, and another one could undo the deletions made since"
    if await engine.list_versions(container, VersionQuery(limit=1)):
        return "it is not empty here, and the source's rules could publish or expire its objects"
    rules = await Configurations(engine).get(container, LIFECYCLE, parse_lifecycle)
    if any(rule.id == RULE_ID for rule in rules or ()):  # a default may have added it unnoticed
        return (
            f"its rule {RULE_ID} here would expire the source's old versions "
            f"(to remove it, run: atoll bucket set {name} --keep-deleted forever)"
        )
    return ""


async def was_deleted(engine: Engine, job: Import, name: str) -> bool:
    """Tell whether a bucket was imported before, and has been deleted here since."""
    container = await engine.container(job.account, name)
    return name in job.containers and (
        container is None or container.id.hex() != job.containers[name]
    )


async def prepare_bucket(
    engine: Engine,
    job: Import,
    name: str,
    settings: Settings,
    owner: str,
    audit: CommandAudit = no_audit,
) -> ContainerRecord:
    """Create or update a bucket, and let it fall through to the source; idempotent.

    Args:
        owner: the user who owns a new S3 bucket.

    Raises:
        OperatorError: another account took the name meanwhile.
    """
    container = await engine.container(job.account, name)
    here = {} if container is None else await settings_of(engine, container, settings.values)
    changes = merge_settings(here, settings)
    baseline = changes.pop(BASELINE, "")
    if lifecycle := changes.get(DOCUMENT + LIFECYCLE):
        await activate_features(parse_lifecycle(lifecycle.encode()), engine.features)
    values = {key: value for key, value in changes.items() if not key.startswith(DOCUMENT)}
    link = ImportLink(job.name, falls_through=True, has_versions=VERSIONING in settings.values)
    await engine.create_container(job.account, name, {**values, **link.values(), IMPORTED: "yes"})
    path = f"{job.account}/{name}"
    created = [("storage:create_bucket", path)] if container is None else []
    await audit(job.account, created + _configured("bucket", path, values))
    container = await engine.container(job.account, name)
    if container is None:
        raise ContainerMissingError(name)
    configurations = Configurations(engine)
    for key in sorted(changes.keys() - values.keys()):
        if changes[key]:
            await configurations.put(container, key.removeprefix(DOCUMENT), changes[key].encode())
        else:
            await configurations.delete(container, key.removeprefix(DOCUMENT))
        await audit(job.account, _configured("bucket", path, [key]))
    if baseline:
        await engine.update_container(
            job.account, name, {BASELINE: baseline}, container.is_same_generation
        )
    if job.source.kind == "s3" and not is_marked(container):
        try:
            await BucketNames(engine).take(name, job.account, owner)
        except S3Error as error:
            raise OperatorError(f"bucket {name} cannot be imported: {error}") from error
    return container


async def prepare_account(
    engine: Engine, account: str, settings: Settings, audit: CommandAudit = no_audit
) -> None:
    """Take over the metadata and ACL of a Swift account."""
    stored = await engine.account_record(account)
    changes = merge_settings({} if stored is None else stored.values, settings)
    if changes:
        await engine.update_account(account, changes)
        await audit(account, _configured("account", account, changes))


def _configured(kind: str, path: str, settings: Iterable[str]) -> list[tuple[str, str]]:
    """Describe changed settings for the audit log, without their values, which may be keys."""
    names = sorted(name.removeprefix(DOCUMENT) for name in settings if name != BASELINE)
    return [(f"storage:configure_{kind}", f"{path}?{'&'.join(names)}")] if names else []
