"""Live updates of page parts, as server-sent events (HTML Standard, section 9.2)."""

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
"""The delay before a browser reconnects."""

RenderParts = Callable[[], Awaitable[Mapping[str, str]]]
"""Returns the current HTML of each live part by element id; a removed part is empty or absent."""
_PART: Final = re.compile(r"<!--live (\S+)-->(.*?)<!--/live-->", re.DOTALL)
"""The markers of the macro `live`. User text cannot imitate them because it is escaped."""


def parts_of(html: str) -> Mapping[str, str]:
    """Return the live parts of a page by their ids."""
    return dict(_PART.findall(html))


def follow(context: PageContext, render: RenderParts) -> Response:
    """Stream a page's parts as they change, until the browser leaves or the cloud stops."""
    headers = {**HEADERS, "x-accel-buffering": "no"}  # or nginx would buffer the events
    events = _changes(context.dashboard.stopping, render)
    return Stream(events, headers=headers, media_type="text/event-stream")


async def _changes(stopping: trio.Event, render: RenderParts) -> AsyncGenerator[str]:
    sent: dict[str, str] = {}
    yield f"retry: {AGAIN_MS}\n\n"
    while not stopping.is_set():
        try:
            parts = await render()
        except HttpError:  # signed out or deleted; the page learns which when it reconnects
            return
        changed = {id_: html for id_, html in parts.items() if sent.get(id_) != html}
        changed |= dict.fromkeys(sent.keys() - parts.keys(), "")
        sent = dict(parts)
        for id_, html in changed.items():
            yield f"data: {to_json({'id': id_, 'html': html}).decode()}\n\n"
        if not changed:
            yield ":\n\n"  # a heartbeat, to detect a closed connection
        with trio.move_on_after(INTERVAL_S):
            await stopping.wait()
