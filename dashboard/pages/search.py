"""Search: finds things and pages by their names, and takes commands: "delete volume data"."""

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


class Source(NamedTuple):
    """A kind of things that can be found.

    Attributes:
        icon: its picture.
        word: what it is called.
        path: service and path of its list in the API.
        place: address of its list here, which also takes what is to be done.
        has_page: whether each has a page below that.
        verbs: what can be done to them.
    """

    icon: str
    word: str
    path: tuple[str, ...]
    place: str
    has_page: bool = False
    verbs: Sequence[str] = ("delete",)


SOURCES: Final = (
    Source("server", "server", ("compute", "servers"), "servers", has_page=True, verbs=VERBS),
    Source("volume", "volume", ("volume", "volumes"), "volumes", has_page=True),
    Source("clock", "snapshot", ("volume", "snapshots"), "volumes/snapshots"),
    Source("copy", "backup", ("volume", "backups"), "volumes/backups"),
    Source("image", "image", ("image", "images"), "images"),
    Source("network", "network", ("network", "networks"), "networks/list"),
    Source("globe", "address", ("network", "floatingips"), "networks/addresses"),
    Source("lock", "group", ("network", "security-groups"), "networks/rules", has_page=True),
    Source(
        "network",
        "balancer",
        ("load-balancer", "loadbalancers"),
        "networks/balancers",
        has_page=True,
    ),
    Source("bucket", "bucket", (), "objects", has_page=True),
    Source("stack", "stack", ("orchestration", "stacks"), "stacks", has_page=True),
    Source("key", "key", ("compute", "os-keypairs"), "access"),
)


class Found(NamedTuple):
    """Something that was found, with the address of its page, and of the list that takes its id."""

    icon: str
    word: str
    name: str
    to: str
    place: str = ""
    id: str = ""


async def search(visit: PageContext) -> View:
    """Show what has a name like what was typed."""
    asked = visit.query.get("q", "").strip()
    words = asked.casefold().split()
    verb = words.pop(0) if words and words[0] in VERBS else ""
    found = [one async for one in _everything(visit, verb) if _fits(one, words)] if asked else []
    if "/" in asked and not verb:
        found += await optional(_objects(visit, *asked.split("/", 1))) or ()
    return View("search.html", asked=asked, found=found[:FOUND_MAX], total=len(found), verb=verb)


async def _everything(visit: PageContext, verb: str) -> AsyncIterator[Found]:
    for source in SOURCES:
        if verb and verb not in source.verbs:
            continue
        listing = visit.all(*source.path) if source.path else visit.objects.entries()
        for listed in await optional(listing) or ():
            one = listed.get("keypair", listed)
            if one.get("project_id", visit.session.project_id) != visit.session.project_id:
                continue
            name = called(one)
            ids = {"bucket": quote(name), "stack": f"{name}/{one.get('id')}", "key": name}
            id_ = ids.get(source.word) or one["id"]
            to = f"{source.place}/{id_}" if source.has_page else source.place
            yield Found(source.icon, source.word, name, to, source.place, id_)
    if not verb:
        for place in visit.dashboard.frame(visit.request, visit.session)["places"]:
            yield Found(place.icon, "page", place.label, place.path)
        if visit.has("compute"):
            yield Found("plus", "page", "New server", "servers/new")


async def _objects(visit: PageContext, bucket: str, prefix: str) -> list[Found]:
    found = await visit.objects.entries(bucket, prefix=prefix, limit=str(FOUND_MAX))
    keys = (one["name"] for one in found)
    return [
        Found("file", "object", one, address("objects", bucket, "object", name=one)) for one in keys
    ]


def _fits(one: Found, words: Sequence[str]) -> bool:
    """Tell whether each word is in the name of a thing, is its id, or says what it is."""
    return all(
        word in one.name.casefold() or word in (one.word, f"{one.word}s", one.id) for word in words
    )


ROUTES = page("/search", search)
