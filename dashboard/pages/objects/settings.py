"""A bucket's settings page. Its forms are in the modules that it imports."""

from __future__ import annotations

from urllib.parse import unquote_plus

from dashboard.formatting import pretty_json
from dashboard.page_context import PageContext, View, optional
from dashboard.pages.objects import lifecycle, links, notifications, protection, sharing, undo
from dashboard.pages.objects.folders import BUCKET, SETTINGS_ACTIONS
from dashboard.routing import page
from dashboard.store.s3 import ROOTS, leaves
from dashboard.store.swift import LINK_KEY
from storage.s3.settings import S3Settings


async def show_settings(context: PageContext, draft: str = "") -> View:
    """Show who can access a bucket, and all its settings."""
    from storage.s3.lifecycle.rules import CLASSES_BY_COLDNESS  # it loads the storage engine

    bucket = context.bucket
    # A policy can deny everything but its own repair, so each part may be unreadable: None.
    policy = await optional(bucket.setting("policy"))
    about = await (
        optional(context.objects.about(bucket.name))
        if policy
        else context.objects.about(bucket.name)
    )
    has_s3 = bool(policy) or await bucket.is_known()
    names = ROOTS.keys() - {"lifecycle", "versioning"}
    documents = {name: await optional(bucket.configuration(name)) for name in names}
    rules, replication = await optional(bucket.rules()), documents["replication"]
    events, s3 = documents["notification"], context.dashboard.config[S3Settings]
    rights = await context.rights(bucket.name, *SETTINGS_ACTIONS, *undo.KEEP_ACTIONS)
    can_keep = has_s3 and all(action in rights for action in undo.KEEP_ACTIONS)
    readers = sharing.readers(about or {})
    exposure = await sharing.find_exposure(context)
    return View(
        "objects/settings.html",
        about=about,
        blocks=sharing.BLOCKS,
        bucket=bucket.name,
        classes={name: name for name in CLASSES_BY_COLDNESS},
        draft=draft,
        events=notifications.EVENTS,
        event_targets={arn: arn for arn in notifications.event_targets(s3)},
        expiries={name: label for name, (_, label) in lifecycle.EXPIRIES.items()},
        exposure=exposure,
        fields={name: one and leaves(one) for name, one in documents.items()},
        has_link_key=await links.has_key(context),
        has_links=LINK_KEY in (about or {}),
        has_s3=has_s3,
        is_public=sharing.ANYBODY in readers,
        kept=await optional(undo.read_protection(context)) if can_keep else None,
        notifications=None
        if events is None
        else [*map(notifications.describe_notification, events)],
        others=sharing.private_readers(readers),
        policy=None if policy is None else pretty_json(policy.decode(errors="replace")),
        presets={sid: preset.label for sid, preset in sharing.PRESETS.items()},
        quota_gb=protection.quota_gb(about or {}),
        readers=readers,
        replication=replication
        and [*map(protection.describe_replication, replication.all("Rule"))],
        rights=rights,
        rules=rules and [*map(lifecycle.describe_rule, rules)],
        targets=list(s3.replication_targets),
        uploads=[
            {**one, "name": unquote_plus(one["Key"])}
            for one in await optional(bucket.uploads()) or ()
        ],
        url=sharing.public_url(context, exposure, has_s3=has_s3),
    )


async def _preset(context: PageContext) -> View:
    return await show_settings(context, await sharing.draft_policy(context))


ROUTES = page(
    f"{BUCKET}/settings",
    show_settings,
    preset=_preset,
    keep=undo.keep,
    end_links=links.revoke_links,
    **notifications.ACTIONS,
    **sharing.ACTIONS,
    **lifecycle.ACTIONS,
    **protection.ACTIONS,
)
