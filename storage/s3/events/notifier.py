"""Sends events to the targets of the buckets' rules."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from atoll.world import World
from storage.model.event import Event
from storage.proxy.engine import Engine
from storage.s3.configuration import Configurations
from storage.s3.events.configuration import NOTIFICATION, Rule, parse_stored
from storage.s3.events.message import event_message, minio_message
from storage.s3.events.targets import Target, Webhook, make_target
from storage.s3.events.task import Errand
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

    async def route(self, event: Event) -> list[Errand]:
        """Return an errand for each target whose rule matches an event.

        Rules whose target is no longer configured are skipped. So are deleted buckets.
        """
        if not event.kind:
            return []
        bucket = await self._engine.container(event.account, event.container)
        if bucket is None or bucket.id != event.container_id:
            return []
        rules = await self._configurations.get_sound(bucket, NOTIFICATION, parse_stored) or ()
        errands: dict[str, Errand] = {}
        for rule in (rule for rule in rules if rule.admits(event.kind, event.name)):
            if rule.arn in self._targets:
                errands[rule.arn] = Errand(rule.arn, partial(self._tell, event, rule))
            elif (name := webhook_name(rule.arn)) in self._minio_webhooks:
                arn = f"arn:minio:sqs::{name}:webhook"  # one queue, whatever the rule's region
                errands[arn] = Errand(arn, partial(self._post_as_minio, event, name))
        return list(errands.values())

    async def _post_as_minio(self, event: Event, name: str, holders: Mapping[int, int]) -> None:
        await self._minio_webhooks[name].send(minio_message(event, self._region, holders))

    async def _tell(self, event: Event, rule: Rule, holders: Mapping[int, int]) -> None:
        message = event_message(event, rule.id, self._region, holders)
        await self._targets[rule.arn].send(message)
