"""The bucket list, and a bucket's settings: versioning, access and lifecycle."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote, unquote_plus

from starlette.responses import Response

from atoll.aws.xml import Content, Element, content_of
from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, View
from dashboard.pages.objects.folders import BUCKET, ROWS, next_page
from dashboard.routing import TRANSFER, page
from dashboard.store.s3 import Bucket, leaves
from dashboard.store.swift import LINK_KEY

ANYBODY: Final = ".r:*"
EXPIRIES: Final[Mapping[str, tuple[str, str]]] = {
    "Days": ("Expiration", "Objects"),
    "NoncurrentDays": ("NoncurrentVersionExpiration", "Older versions"),
    "DaysAfterInitiation": ("AbortIncompleteMultipartUpload", "Unfinished uploads"),
}
"""For each lifecycle element that counts days: its parent element, and a label for what expires."""


async def list_buckets(context: PageContext) -> View:
    """Show the project's buckets."""
    buckets = await context.objects.entries(marker=context.query.get("after", ""), limit=str(ROWS))
    return View("objects/buckets.html", buckets=buckets, next=next_page(context, buckets))


async def _create(context: PageContext) -> Response:
    from storage.s3.names import is_bucket_name  # imported late: it loads the storage engine

    name = context.text("name").strip()
    if not is_bucket_name(name):
        raise HttpError(
            400, "A bucket name needs 3 to 63 lowercase letters, digits, dots or hyphens."
        )
    await Bucket(context.dashboard.store, context.session, name).request("PUT")
    return context.redirect("objects", name, done="Bucket created")


async def _delete(context: PageContext) -> View | str:
    buckets = [unquote(one) for one in context.form.getlist("bucket")]
    if buckets and not context.text("sure"):
        text = "All its objects and their versions are deleted too. This can't be undone."
        return confirm(buckets, "bucket", text)
    await context.for_each(buckets, context.objects.delete_bucket)
    return "Deleted" if buckets else ""


async def show_settings(context: PageContext) -> View:
    """Show a bucket's usage, access settings and lifecycle rules."""
    bucket = context.bucket
    about, has_s3 = await context.objects.about(bucket.name), await bucket.is_known()
    uploads = await bucket.uploads() if has_s3 else ()
    return View(
        "objects/settings.html",
        about=about,
        bucket=bucket.name,
        expiries={name: label for name, (_, label) in EXPIRIES.items()},
        has_links=LINK_KEY in about,
        has_s3=has_s3,
        is_public=ANYBODY in _readers(about),
        others=[one for one in _readers(about) if one != ANYBODY],
        policy=(await bucket.setting("policy")).decode(errors="replace") if has_s3 else "",
        rules=[_describe_rule(one) for one in await bucket.rules()] if has_s3 else (),
        uploads=[{**one, "name": unquote_plus(one["Key"])} for one in uploads],
        url=context.objects.url(bucket.name),
    )


def _describe_rule(rule: Element) -> dict[str, object]:
    """Return the fields of a lifecycle rule; those of its transitions have the same names."""
    fields: dict[str, object] = {}
    transitions = []
    for child in rule:
        if child.name.endswith("Transition"):
            transitions.append(leaves(child))
        else:
            fields |= leaves(child) if child.children else {child.name: child.text}
    return {**fields, "transitions": transitions}


def _readers(about: Mapping[str, str]) -> list[str]:
    return [one for one in about.get("x-container-read", "").split(",") if one]


async def _set(context: PageContext, header: str, value: str) -> None:
    await context.objects.request("POST", context.bucket.name, headers={header: value})


async def _keep_versions(context: PageContext) -> str:
    is_on = bool(context.text("on"))
    await _set(context, "x-versions-enabled", str(is_on).lower())
    return "Versioning enabled" if is_on else "Versioning suspended"


async def _publish(context: PageContext) -> View | str:
    name, is_on = context.bucket.name, bool(context.text("on"))
    if is_on and not context.text("sure"):
        text = "Anybody who knows or guesses the name of an object can read it, without signing in."
        return confirm([name], "bucket", text, "Publish")
    others = [one for one in _readers(await context.objects.about(name)) if one != ANYBODY]
    await _set(context, "x-container-read", ",".join([ANYBODY, *others] if is_on else others))
    return "Bucket published" if is_on else "Bucket made private"


async def _end_links(context: PageContext) -> str:
    await _set(context, LINK_KEY, "")
    return "Temporary URLs revoked"


async def _set_policy(context: PageContext) -> str:
    await context.bucket.set_setting("policy", context.text("policy").strip().encode())
    return "Policy saved"


async def _add_rule(context: PageContext) -> View | str:
    what, prefix, days = (
        context.text("what"),
        context.text("prefix"),
        context.number("days", 1, 36_500),
    )
    if what not in EXPIRIES:
        raise HttpError(400, "Choose what the rule deletes.")
    around, label = EXPIRIES[what]
    if not context.text("sure"):
        where = f"whose names begin with {prefix}" if prefix else "in the whole bucket"
        text = f"{label} {where} are deleted after {days} days, including existing ones."
        return confirm(["this rule"], "rule", text, "Add")
    rule: Content = [
        ("Filter", [("Prefix", prefix)]),
        ("Status", "Enabled"),
        (around, [(what, days)]),
    ]
    await context.bucket.set_rules([*map(content_of, await context.bucket.rules()), rule])
    return "Rule added"


async def _remove_rule(context: PageContext) -> str:
    others = (
        one for one in await context.bucket.rules() if one.value("ID") != context.text("rule")
    )
    await context.bucket.set_rules([content_of(one) for one in others])
    return "Rule removed"


async def _discard(context: PageContext) -> str:
    for one in await context.bucket.uploads():
        if one["UploadId"] == context.text("upload"):
            await context.bucket.request(
                "DELETE", unquote_plus(one["Key"]), uploadId=one["UploadId"]
            )
    return "Upload aborted"


ROUTES = (
    *page("/objects", list_buckets, TRANSFER, create=_create, delete=_delete),
    *page(
        f"{BUCKET}/settings",
        show_settings,
        versions=_keep_versions,
        publish=_publish,
        end_links=_end_links,
        policy=_set_policy,
        add_rule=_add_rule,
        remove_rule=_remove_rule,
        discard=_discard,
    ),
)
