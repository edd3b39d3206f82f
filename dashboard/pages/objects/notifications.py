"""Forms for a bucket's event notifications."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import quote_plus, unquote_plus

from atoll.aws.xml import Content, Element, content_of
from atoll.web import HttpError
from dashboard.page_context import Act, PageContext
from storage.s3.settings import S3Settings

EVENTS: Final = {
    "s3:ObjectCreated:*": "Uploads",
    "s3:ObjectRemoved:*": "Deletions",
    "s3:ObjectCreated:* s3:ObjectRemoved:*": "Uploads and deletions",
    "s3:LifecycleExpiration:*": "Expirations",
    "s3:ObjectTagging:*": "Changes of tags",
}
"""The choices of the form: event types, separated by spaces → label."""
_READS: Final = "s3:ObjectAccessed:"
"""`mc event add` stores these events by default, but they never occur."""


def event_targets(settings: S3Settings) -> list[str]:
    """Return the ARNs of the operator's targets."""
    webhooks = (f"arn:minio:sqs::{name}:webhook" for name in settings.minio_webhook_targets)
    return [*settings.notification_targets, *webhooks]


def describe_notification(rule: Element) -> dict[str, str]:
    """Return a rule's `id`, `target`, `events`, and its `prefix` and `suffix` if it has them."""
    events = sorted(one.text for one in rule.all("Event"))
    events = [one for one in events if not one.startswith(_READS)]
    filters = (one for filter_ in rule.all("Filter") for key in filter_ for one in key)
    return {
        "id": rule.value("Id") or "",
        "target": rule.value("Queue") or rule.value("Topic") or rule.value("CloudFunction") or "",
        "events": EVENTS.get(" ".join(events))
        or (f"The events {', '.join(events)}" if events else "No events"),
        **{
            (one.value("Name") or "").lower(): unquote_plus(one.value("Value") or "")
            for one in filters
        },
    }


async def _add(context: PageContext) -> str:
    if context.text("events") not in EVENTS:
        raise HttpError(400, "Choose the events to send.")
    filters: list[tuple[str, Content]] = [
        ("FilterRule", [("Name", name), ("Value", quote_plus(context.text(name), safe="/"))])
        for name in ("prefix", "suffix")
        if context.text(name)
    ]
    rule: Content = [
        ("Queue", context.text("target").strip()),
        *(("Event", event) for event in context.text("events").split()),
        ("Filter", [("S3Key", filters)] if filters else None),
    ]
    stored = await context.bucket.configuration("notification")
    rules = [(one.name, content_of(one)) for one in stored]
    await context.bucket.configure("notification", [*rules, ("QueueConfiguration", rule)])
    return "Notification added"


async def _remove(context: PageContext) -> str:
    stored = await context.bucket.configuration("notification")
    rules = [
        (one.name, content_of(one)) for one in stored if one.value("Id") != context.text("rule")
    ]
    # Otherwise one unreachable target would prevent the removal of all other rules.
    untested = {"x-amz-skip-destination-validation": "true"}
    await context.bucket.configure("notification", rules, untested)
    return "Notification removed"


ACTIONS: Final[Mapping[str, Act]] = {"notify": _add, "stop_notification": _remove}
