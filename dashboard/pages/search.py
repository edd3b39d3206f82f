"""Searches resources and pages by name, and runs commands such as "delete volume data"."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Final, NamedTuple
from urllib.parse import quote

from dashboard.formatting import called
from dashboard.page_context import PageContext, View, optional
from dashboard.routing import page
from dashboard.urls import address

FOUND_MAX: Final = 30
VERBS: Final = ("delete", "start", "stop", "restart")


class Searchable(NamedTuple):
    """A searchable resource type.

    Attributes:
        word: the type's name in queries, and the form field for its ids.
        path: the service, then the path of the collection in its API.
        place: the dashboard path of its list, which also handles the actions.
        has_page: whether each resource has a page below that path.
        verbs: the actions that a search command may run.
    """

    icon: str
    word: str
    path: tuple[str, ...]
    place: str
    has_page: bool = False
    verbs: Sequence[str] = ("delete",)


SOURCES: Final = (
    Searchable("server", "server", ("compute", "servers"), "servers", has_page=True, verbs=VERBS),
    Searchable("volume", "volume", ("volume", "volumes"), "volumes", has_page=True),
    Searchable("clock", "snapshot", ("volume", "snapshots"), "volumes/snapshots"),
    Searchable("copy", "backup", ("volume", "backups"), "volumes/backups"),
    Searchable("image", "image", ("image", "images"), "images"),
    Searchable("network", "network", ("network", "networks"), "networks/list"),
    Searchable("globe", "address", ("network", "floatingips"), "networks/addresses"),
    Searchable("lock", "group", ("network", "security-groups"), "networks/rules", has_page=True),
    Searchable(
        "network",
        "balancer",
        ("load-balancer", "loadbalancers"),
        "networks/balancers",
        has_page=True,
    ),
    Searchable("bucket", "bucket", (), "objects", has_page=True),
    Searchable("stack", "stack", ("orchestration", "stacks"), "stacks", has_page=True),
    Searchable("key", "key", ("compute", "os-keypairs"), "access"),
)
_LABELS: Final = {
    "address": "floating IP",
    "balancer": "load balancer",
    "group": "security group",
    "key": "key pair",
}


class SearchResult(NamedTuple):
    """A search result; `to` is its page, and `place` the list page that handles its actions."""

    icon: str
    word: str
    name: str
    to: str
    place: str = ""
    id: str = ""

    @property
    def label(self) -> str:
        """The resource type as users see it."""
        return _LABELS.get(self.word, self.word)


async def search(context: PageContext) -> View:
    """Show the resources and pages that match the query."""
    query = context.query.get("q", "").strip()
    words = query.casefold().split()
    verb = words.pop(0) if words and words[0] in VERBS else ""
    results = (
        [one async for one in _everything(context, verb) if _matches(one, words)] if query else []
    )
    if "/" in query and not verb:
        results += await optional(_objects(context, *query.split("/", 1))) or ()
    return View(
        "search.html", asked=query, found=results[:FOUND_MAX], total=len(results), verb=verb
    )


async def _everything(context: PageContext, verb: str) -> AsyncIterator[SearchResult]:
    for source in SOURCES:
        if (verb and verb not in source.verbs) or (source.path and context.session.is_limited):
            continue
        listing = context.all(*source.path) if source.path else context.objects.entries()
        for listed in await optional(listing) or ():
            one = listed.get("keypair", listed)
            if one.get("project_id", context.session.project_id) != context.session.project_id:
                continue
            name = called(one)
            ids = {"bucket": quote(name), "stack": f"{name}/{one.get('id')}", "key": name}
            id_ = ids.get(source.word) or one["id"]
            to = f"{source.place}/{id_}" if source.has_page else source.place
            yield SearchResult(source.icon, source.word, name, to, source.place, id_)
    if not verb:
        for place in context.dashboard.frame(context.request, context.session)["places"]:
            yield SearchResult(place.icon, "page", place.label, place.path)
        if context.has("compute"):
            yield SearchResult("plus", "page", "New server", "servers/new")


async def _objects(context: PageContext, bucket: str, prefix: str) -> list[SearchResult]:
    entries = await context.objects.entries(bucket, prefix=prefix, limit=str(FOUND_MAX))
    keys = (one["name"] for one in entries)
    return [
        SearchResult("file", "object", one, address("objects", bucket, "object", name=one))
        for one in keys
    ]


def _matches(result: SearchResult, words: Sequence[str]) -> bool:
    """Return whether each word is part of the result's name, or is its id or its type."""
    types = (result.word, *result.label.casefold().split())
    exact = {result.id, *types, *(f"{name}s" for name in types)}
    return all(word in result.name.casefold() or word in exact for word in words)


ROUTES = page("/search", search)
