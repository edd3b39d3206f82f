"""Buckets: their list, and the settings of one: versions, access, lifecycle."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote, unquote_plus

from starlette.responses import Response

from atoll.aws.xml import Content, content_of
from atoll.web import HttpError
from dashboard.confirmations import question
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
"""Element of a lifecycle rule that has days → the element around it, and what it deletes."""


async def list_buckets(visit: PageContext) -> View:
    """Show the project's buckets."""
    found = await visit.objects.entries(marker=visit.query.get("after", ""), limit=str(ROWS))
    return View("objects/buckets.html", buckets=found, next=next_page(visit, found))


async def _create(visit: PageContext) -> Response:
    from storage.s3.names import is_bucket_name  # which brings the engine

    name = visit.text("name").strip()
    if not is_bucket_name(name):
        raise HttpError(400, "A bucket's name has 3 to 63 small letters, digits, dots and hyphens.")
    await Bucket(visit.dashboard.store, visit.session, name).ask("PUT")
    return visit.go("objects", name, done="Bucket created")


async def _delete(visit: PageContext) -> View | str:
    buckets = [unquote(one) for one in visit.typed.getlist("bucket")]
    if buckets and not visit.text("sure"):
        text = "All objects in it go with it, and all their versions. This can't be undone."
        return question(buckets, "bucket", text)
    await visit.each(buckets, visit.objects.delete_bucket)
    return "Deleted" if buckets else ""


async def show_settings(visit: PageContext) -> View:
    """Show what a bucket uses, who may read it, and what it keeps for how long."""
    bucket = visit.bucket
    about, has_s3 = await visit.objects.about(bucket.name), await bucket.is_known()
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
        rules=[leaves(one) for one in await bucket.rules()] if has_s3 else (),
        uploads=[{**one, "name": unquote_plus(one["Key"])} for one in uploads],
        url=visit.objects.url(bucket.name),
    )


def _readers(about: Mapping[str, str]) -> list[str]:
    return [one for one in about.get("x-container-read", "").split(",") if one]


async def _set(visit: PageContext, header: str, value: str) -> None:
    await visit.objects.ask("POST", visit.bucket.name, headers={header: value})


async def _keep_versions(visit: PageContext) -> str:
    is_on = bool(visit.text("on"))
    await _set(visit, "x-versions-enabled", str(is_on).lower())
    return "Versions are kept" if is_on else "No more versions are kept"


async def _publish(visit: PageContext) -> View | str:
    name, is_on = visit.bucket.name, bool(visit.text("on"))
    if is_on and not visit.text("sure"):
        text = "Anybody who knows or guesses the name of an object can read it, without signing in."
        return question([name], "bucket", text, "Publish")
    others = [one for one in _readers(await visit.objects.about(name)) if one != ANYBODY]
    await _set(visit, "x-container-read", ",".join([ANYBODY, *others] if is_on else others))
    return "Bucket published" if is_on else "Bucket made private"


async def _end_links(visit: PageContext) -> str:
    await _set(visit, LINK_KEY, "")
    return "Links ended"


async def _set_policy(visit: PageContext) -> str:
    await visit.bucket.set_setting("policy", visit.text("policy").strip().encode())
    return "Policy saved"


async def _add_rule(visit: PageContext) -> View | str:
    what, prefix, days = visit.text("what"), visit.text("prefix"), visit.number("days", 1, 36_500)
    if what not in EXPIRIES:
        raise HttpError(400, "Choose what the rule deletes.")
    around, label = EXPIRIES[what]
    if not visit.text("sure"):
        where = f"whose names begin with {prefix}" if prefix else "in the whole bucket"
        text = f"{label} {where} are deleted after {days} days, also those that are there now."
        return question(["this rule"], "rule", text, "Add")
    rule: Content = [
        ("Filter", [("Prefix", prefix)]),
        ("Status", "Enabled"),
        (around, [(what, days)]),
    ]
    await visit.bucket.set_rules([*map(content_of, await visit.bucket.rules()), rule])
    return "Rule added"


async def _remove_rule(visit: PageContext) -> str:
    others = (one for one in await visit.bucket.rules() if one.value("ID") != visit.text("rule"))
    await visit.bucket.set_rules([content_of(one) for one in others])
    return "Rule removed"


async def _discard(visit: PageContext) -> str:
    for one in await visit.bucket.uploads():
        if one["UploadId"] == visit.text("upload"):
            await visit.bucket.ask("DELETE", unquote_plus(one["Key"]), uploadId=one["UploadId"])
    return "Upload discarded"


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
