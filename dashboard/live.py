"""Sends parts of a page again as they change: server-sent events (HTML Standard, section 9.2)."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from typing import Final

import trio
from pydantic_core import to_json
from starlette.responses import Response

from atoll.web import HttpError
from atoll.web.streaming import Stream
from dashboard.page_context import PageContext
from dashboard.responses import HEADERS

INTERVAL_S: Final = 2.0
AGAIN_MS: Final = 3000
"""How long a browser waits before it connects again."""

Look = Callable[[], Awaitable[Mapping[str, str]]]
"""Returns the parts as they are: id of the element → its HTML, empty if it is gone."""
_PART: Final = re.compile(r"<!--live (\S+)-->(.*?)<!--/live-->", re.DOTALL)
"""What the macro `live` marks. No text of users looks like that: it is escaped."""


def parts_of(html: str) -> Mapping[str, str]:
    """Return the live parts of a page by their ids."""
    return dict(_PART.findall(html))


def follow(visit: PageContext, look: Look) -> Response:
    """Return parts of a page whenever they change, until the browser or the cloud ends it."""
    headers = {**HEADERS, "x-accel-buffering": "no"}  # nginx would keep them back
    events = _changes(visit.dashboard.stopping, look)
    return Stream(events, headers=headers, media_type="text/event-stream")


async def _changes(stopping: trio.Event, look: Look) -> AsyncGenerator[str]:
    shown: dict[str, str] = {}
    yield f"retry: {AGAIN_MS}\n\n"
    while not stopping.is_set():
        try:
            found = await look()
        except HttpError:  # signed out, or gone: the page finds out when it connects again
            return
        changed = {id_: html for id_, html in found.items() if shown.get(id_) != html}
        shown = dict(found)
        for id_, html in changed.items():
            yield f"data: {to_json({'id': id_, 'html': html}).decode()}\n\n"
        if not changed:
            yield ":\n\n"  # so that a browser that left is noticed
        with trio.move_on_after(INTERVAL_S):
            await stopping.wait()
