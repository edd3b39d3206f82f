"""The bucket list."""

from __future__ import annotations

from urllib.parse import unquote

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, View, optional
from dashboard.pages.objects.folders import ROWS, next_page, refuse_locked
from dashboard.routing import TRANSFER, page
from dashboard.store.s3 import Bucket


async def list_buckets(context: PageContext) -> View:
    """Show the project's buckets."""
    buckets = await context.objects.entries(marker=context.query.get("after", ""), limit=str(ROWS))
    exposures = await optional(context.iam.exposures([one["name"] for one in buckets]))
    return View(
        "objects/buckets.html",
        exposures=exposures or {},
        buckets=buckets,
        next=next_page(context, buckets),
    )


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
    for name in buckets:
        await refuse_locked(context, name, [], [""])
    if buckets and not context.text("sure"):
        text = "All its objects and their versions are deleted too. This can't be undone."
        return confirm(buckets, "bucket", text)
    await context.for_each(buckets, context.objects.delete_bucket)
    return "Deleted" if buckets else ""


ROUTES = page("/objects", list_buckets, TRANSFER, create=_create, delete=_delete)
