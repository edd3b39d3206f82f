"""What the commands of ``atoll replication`` do on a running cloud."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from dataclasses import replace as with_fields

import click
import trio

from atoll.aws.s3_client import RemoteS3Error, S3Client, check_origin
from atoll.console import format_size, printable
from atoll.errors import OperatorError
from atoll.together import together
from storage.auth.command_audit import open_command_audit
from storage.importer.copier import Copier
from storage.importer.source import SourceError
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError, StoreError
from storage.model.object import ObjectRecord
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.node.running import Running
from storage.proxy.engine import Engine
from storage.s3.configuration import Configurations
from storage.s3.configured_buckets import configured_buckets
from storage.s3.encryption.node_keys import node_keyring
from storage.s3.errors import S3Error
from storage.s3.events.task import TaskBlockedError, TaskFailedError
from storage.s3.replication.configuration import REPLICATION, Rule, parse_replication
from storage.s3.replication.remote import parse_target
from storage.s3.replication.replicator import TRACKS, Replicator
from storage.s3.replication.targets import StoredTargets, stored_arns
from storage.s3.settings import S3Settings
from storage.sites.comparison import Comparison
from storage.sites.resync import Resync, open_destination


async def all_targets(running: Running) -> dict[str, str]:
    """Return the URL of each target. The node's settings take precedence."""
    return await _stored(running).read() | running.config[S3Settings].replication_targets


async def add_target(
    running: Running, arn: str, url: str, *, replace: bool, allow_missing: bool = False
) -> None:
    """Store a target if its bucket can be listed or, with `allow_missing`, does not exist yet."""
    if arn in running.config[S3Settings].replication_targets:
        raise OperatorError(f"s3.replication_targets defines {arn}; change it there")
    if not replace and arn in await stored_arns(running.node.store):
        raise OperatorError(f"the target {arn} exists; use --replace to change it")
    try:
        endpoint, bucket = parse_target(url)
        check_origin(endpoint.url)
        async with aclosing(S3Client(running.world, endpoint)) as client:
            await client.list_objects(bucket, {"max-keys": "1"})
    except (RemoteS3Error, ValueError) as error:
        if not isinstance(error, RemoteS3Error) or error.code != "NoSuchBucket":
            raise OperatorError(f"cannot list the target: {error}") from error
        if not allow_missing:
            remedy = "create it, or use --allow-missing if it will be created later"
            raise OperatorError(f"the target has no bucket {bucket}; {remedy}") from error
    await _stored(running).write(arn, url)
    await _audit(running, "add_replication_target", arn)


async def remove_target(running: Running, arn: str) -> None:
    """Remove a stored target, unless a rule uses it."""
    if arn not in await stored_arns(running.node.store):
        raise OperatorError(f"{arn} was not added with add-target")
    for bucket, used, _ in await _destinations(running.node.store):
        if used == arn:
            raise OperatorError(f"a rule of bucket {bucket.name} uses {arn}; remove the rule first")
    await _stored(running).write(arn, None)
    await _audit(running, "remove_replication_target", arn)


async def open_check(running: Running, direction: str, *, is_plan: bool) -> Check:
    """Prepare a run of `verify` or `resync`."""
    node, urls = running.node, await all_targets(running)
    settings = with_fields(running.config[S3Settings], replication_targets=urls)
    keyring = node_keyring(running.world, running.data, running.config)
    node.store.keys = keyring
    replicator = Replicator(running.world, node.store, settings, lambda *_: None)
    copier = Copier(node.store, keyring, None, node.epochs.request)
    return Check(replicator, copier, urls, direction, is_plan)


@dataclass(frozen=True, slots=True)
class Check:
    """A run of `verify` or `resync`, which prints its findings.

    Attributes:
        direction: "push" or "pull"; empty to verify.
    """

    replicator: Replicator
    copier: Copier
    urls: Mapping[str, str]
    direction: str
    is_plan: bool

    async def run(self, names: Sequence[str], only_arn: str | None) -> bool:
        """Process buckets, by default all with rules; return whether all is well."""
        selected = [
            (bucket, arn, rules)
            for bucket, arn, rules in await _destinations(self.copier.store)
            if only_arn in (None, arn) and (not names or bucket.name in names)
        ]
        lack = "enabled replication rule" + (f" for {only_arn}" if only_arn else "")
        for name in set(names) - {bucket.name for bucket, _, _ in selected}:
            raise OperatorError(f"there is no bucket {name!r} with an {lack}")
        if not selected:
            raise OperatorError(f"no bucket has an {lack}")
        failures = 0
        for bucket, arn, rules in selected:
            counts = Counter[str]()
            try:
                summary = await self._check(bucket, arn, rules, counts)
            except (SourceError, TaskBlockedError, ContainerMissingError) as error:
                summary = f"not finished: {error}"
                failures += 1
            click.echo(printable(f"{bucket.name} and {arn}: {summary}"))
            failures += counts["failed" if self.direction else "differing"]
        return not failures

    async def _check(
        self, bucket: ContainerRecord, arn: str, rules: Sequence[Rule], counts: Counter[str]
    ) -> str:
        if arn not in self.urls:
            raise SourceError("there is no such target")
        store, slots = self.copier.store, trio.Semaphore(2 * TRACKS)
        started, pulls = store.clock.now(), self.direction == "pull"

        async def repair(records: Sequence[ObjectRecord]) -> None:
            try:
                await (resync.pull if pulls else resync.push)(records, started)
            except TaskBlockedError:
                raise
            except (TaskFailedError, StoreError, S3Error) as error:
                counts["failed"] += 1
                click.echo(printable(f"{bucket.name}/{records[0].name}: not repaired: {error}"))
            slots.release()

        async with open_destination(store, bucket.local, self.urls[arn]) as remote:
            comparison = Comparison(store, remote, arn, rules)
            resync = Resync(self.replicator, self.copier, remote, arn)
            differences = comparison.differences(self.urls[arn])
            async with together() as nursery, aclosing(differences):
                async for name, finding, to_push, to_pull in differences:
                    records = to_pull if pulls else to_push
                    size_bytes = sum(record.size_bytes for record in records)
                    counts.update(differing=1, due=bool(records), size_bytes=size_bytes)
                    if self.is_plan and (records or not self.direction):
                        click.echo(printable(f"{bucket.name}/{name}: {finding}"))
                    elif records:
                        await slots.acquire()
                        nursery.start_soon(repair, records)
        return (
            f"{counts['differing']:,} of {comparison.compared:,} keys differ{self._result(counts)}"
        )

    def _result(self, counts: Counter[str]) -> str:
        if not self.direction:
            return ""
        text = f"; repaired {counts['due'] - counts['failed']:,}"
        if self.is_plan:
            text = f"; would repair {counts['due']:,} with {format_size(counts['size_bytes'])}"
        if others := counts["differing"] - counts["due"]:
            flag = "without" if self.direction == "pull" else "with"
            text += f"; {others:,} need a resync {flag} --pull"
        return text


async def _destinations(engine: Engine) -> list[tuple[ContainerRecord, str, Sequence[Rule]]]:
    """Return each bucket with each destination of its enabled rules."""
    destinations: list[tuple[ContainerRecord, str, Sequence[Rule]]] = []
    async with aclosing(configured_buckets(engine, REPLICATION, skips_failures=False)) as buckets:
        async for bucket in buckets:
            rules = await Configurations(engine).get_sound(bucket, REPLICATION, parse_replication)
            arns = sorted({rule.arn for rule in rules or () if rule.is_enabled})
            destinations += [(bucket, arn, rules or ()) for arn in arns]
    return destinations


def _stored(running: Running) -> StoredTargets:
    return StoredTargets(running.node.store, running.node.secret)


async def _audit(running: Running, operation: str, arn: str) -> None:
    audit = open_command_audit(running, "atoll replication")
    await audit(SYSTEM_ACCOUNT, [(f"storage:{operation}", arn)])
