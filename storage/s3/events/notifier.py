"""Sends events to the targets of the buckets' rules."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from atoll.world import World
from storage.model.container import ContainerRecord
from storage.model.event import Event
from storage.proxy.engine import Engine
from storage.s3.attributes.minio_metadata import minio_metadata
from storage.s3.attributes.versions import parse_version_id
from storage.s3.configuration import Configurations
from storage.s3.events.configuration import NOTIFICATION, Rule, parse_stored
from storage.s3.events.message import event_message, minio_message
from storage.s3.events.targets import Target, Webhook, make_target
from storage.s3.events.task import Task
from storage.s3.settings import S3Settings, webhook_name


class Notifier:
    """Finds the targets of an event.

    Args:
        world: provides the network.
        engine: the store's engine.
        settings: contains the configured targets.
    """

    def __init__(self, world: World, engine: Engine, settings: S3Settings) -> None:
        self._engine = engine
        self._configurations = Configurations(engine)
        self._region = settings.region
        self._targets: Mapping[str, Target] = {
            arn: make_target(world, url, settings.notification_timeout_s)
            for arn, url in settings.notification_targets.items()
        }
        self._minio_webhooks: Mapping[str, Target] = {
            name: Webhook(world, hook.endpoint, settings.notification_timeout_s, hook.auth_token)
            for name, hook in settings.minio_webhook_targets.items()
        }

    async def aclose(self) -> None:
        """Close the connections to all targets."""
        for target in (*self._targets.values(), *self._minio_webhooks.values()):
            await target.aclose()

    async def route(self, event: Event) -> list[Task]:
        """Return a task for each target whose rule matches an event.

        Rules whose target is no longer configured are skipped. So are deleted buckets.
        """
        if not event.kind:
            return []
        bucket = await self._engine.container(event.account, event.container)
        if bucket is None or bucket.id != event.container_id:
            return []
        rules = await self._configurations.get_sound(bucket, NOTIFICATION, parse_stored) or ()
        matching = {rule.arn: rule for rule in rules if rule.admits(event.kind, event.name)}
        tasks = [
            Task(arn, partial(self._tell, event, rule))
            for arn, rule in matching.items()
            if arn in self._targets
        ]
        names = {webhook_name(arn) for arn in matching if arn not in self._targets}
        if webhooks := sorted(names & self._minio_webhooks.keys()):
            post = partial(self._post_as_minio, event, await self._metadata(bucket, event))
            # A webhook has one queue, whatever the regions in its rules' ARNs.
            tasks += [Task(f"arn:minio:sqs::{one}:webhook", partial(post, one)) for one in webhooks]
        return tasks

    async def _metadata(self, bucket: ContainerRecord, event: Event) -> Mapping[str, str]:
        """Return the metadata of an event's object; empty if it was deleted or replaced since."""
        if not event.etag:
            return {}
        version = parse_version_id(event.version, bucket) if event.version else None
        record = await self._engine.object(bucket, event.name, version)
        if record is None or not record.is_data or record.created > event.id:
            return {}
        return minio_metadata(record)

    async def _post_as_minio(
        self, event: Event, metadata: Mapping[str, str], name: str, holders: Mapping[int, int]
    ) -> None:
        await self._minio_webhooks[name].send(minio_message(event, metadata, self._region, holders))

    async def _tell(self, event: Event, rule: Rule, holders: Mapping[int, int]) -> None:
        message = event_message(event, rule.id, self._region, holders)
        await self._targets[rule.arn].send(message)
