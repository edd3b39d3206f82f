"""Messages: why something failed that nobody waited for."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

from atoll.times import parse_datetime
from atoll.web import Call, Json
from volume import model
from volume.api.calls import links, operation, transaction
from volume.api.listing import Lister
from volume.service.messages import DAYS_KEPT
from volume.service.work import Ref, Work

_TABLE = model.messages
LISTER = Lister("messages", _TABLE, ("resource_type", "resource_uuid", "event_id", "request_id"))


def _show(call: Call[Any], row: Ref) -> Ref:
    return {
        **{name: row[name] for name in ("id", "created_at", *LISTER.filters)},
        "user_message": row["text"],
        "message_level": "ERROR",
        "guaranteed_until": parse_datetime(row["created_at"]).replace(tzinfo=None)
        + timedelta(DAYS_KEPT),
        "links": links(call, f"messages/{row['id']}"),
    }


@transaction
def list_messages(work: Work, call: Call[None]) -> Json:
    """List messages, the newest first."""
    return LISTER.answer(work, call, lambda row: _show(call, row))


@transaction
def get_message(work: Work, call: Call[None]) -> Json:
    """Show a message."""
    return {"message": _show(call, work.get(_TABLE, call.path["message_id"], "Message"))}


@transaction
def delete_message(work: Work, call: Call[None]) -> None:
    """Delete a message."""
    work.remove(_TABLE, work.get(_TABLE, call.path["message_id"], "Message")["id"])


_ONE = "messages/{message_id}"
ROUTES = (
    operation("GET messages", list_messages, "get_message", since=3),
    operation(f"GET {_ONE}", get_message, "get_message", since=3),
    operation(f"DELETE {_ONE}", delete_message, "delete_message", status=204, since=3),
)
