"""The bucket list."""

from __future__ import annotations

from urllib.parse import unquote

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.objects.folders import ROWS, next_page, refuse_locked, unless_denied
from dashboard.routing import TRANSFER, page
from dashboard.store.s3 import Bucket


async def find_buckets(context: PageContext, limit: int, after: str = "") -> Resource:
    """Return `buckets` and their `exposures`. The former is None if an IAM user may not list."""
    buckets = await unless_denied(context, context.objects.entries(marker=after, limit=str(limit)))
    exposures = await optional(context.iam.exposures([one["name"] for one in buckets or ()]))
    return {"buckets": buckets, "exposures": exposures or {}}


async def list_buckets(context: PageContext) -> View:
    """Show the project's buckets."""
    listing = await find_buckets(context, ROWS, context.query.get("after", ""))
    return View(
        "objects/buckets.html",
        **listing,
        next=next_page(context, listing["buckets"] or ()),
        rights=await context.rights("", "CreateBucket"),
    )


async def _open(context: PageContext) -> Response:
    return context.redirect("objects", _bucket_name(context))


def _bucket_name(context: PageContext) -> str:
    from storage.s3.names import is_bucket_name  # imported late: it loads the storage engine

    name = context.text("name").strip()
    if not is_bucket_name(name):
        raise HttpError(
            400, "A bucket name needs 3 to 63 lowercase letters, digits, dots or hyphens."
        )
    return name


async def _create(context: PageContext) -> Response:
    name = _bucket_name(context)
    await Bucket(context.dashboard.store, context.session, name).request("PUT")
    return context.redirect("objects", name, done="Bucket created")


async def _delete(context: PageContext) -> View | str:
    buckets = [unquote(one) for one in context.form.getlist("bucket")]
    for name in buckets:
        await refuse_locked(context, name, [], [""])
    if buckets and not context.text("sure"):
        text = "All its objects and their versions are deleted too. This can't be undone."
        return confirm(buckets, "bucket", text)
    await context.for_each(buckets, context.objects.delete_bucket)
    return "Deleted" if buckets else ""


ROUTES = page("/objects", list_buckets, TRANSFER, create=_create, delete=_delete, open=_open)
