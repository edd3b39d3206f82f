"""User messages, which explain why an asynchronous operation failed."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

from sqlalchemy import ColumnElement, false, true

from atoll.json_types import Json
from atoll.times import parse_datetime
from atoll.web import Call, ResponseBody
from volume import model
from volume.api.calls import links, operation, pick, transaction
from volume.api.listing import Lister
from volume.model import MessageRow
from volume.service.messages import DAYS_KEPT
from volume.service.transaction import Transaction

_TABLE = model.messages
_COLUMNS, _LEVEL = ("resource_type", "resource_uuid", "event_id", "request_id"), "ERROR"


def _by_level(_tx: Transaction, call: Call[Any]) -> ColumnElement[bool]:
    return true() if call.query.get("message_level") == _LEVEL else false()


LISTER = Lister(
    "messages", _TABLE, (*_COLUMNS, "message_level"), conditions={"message_level": _by_level}
)


def _show(call: Call[Any], row: MessageRow) -> Json:
    return {
        **pick(row, "id", "created_at", *_COLUMNS),
        "user_message": row["text"],
        "message_level": _LEVEL,
        "guaranteed_until": parse_datetime(row["created_at"]).replace(tzinfo=None)
        + timedelta(DAYS_KEPT),
        "links": links(call, f"messages/{row['id']}"),
    }


@transaction
def list_messages(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List messages, the newest first."""
    return LISTER.answer(tx, call, lambda row: _show(call, row))


@transaction
def get_message(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a message."""
    return {"message": _show(call, tx.get(_TABLE, call.path["message_id"], "Message"))}


@transaction
def delete_message(tx: Transaction, call: Call[None]) -> None:
    """Delete a message."""
    tx.remove(_TABLE, tx.get(_TABLE, call.path["message_id"], "Message")["id"])


_ONE = "messages/{message_id}"
ROUTES = (
    operation("GET messages", list_messages, "get_message", since=3),
    operation(f"GET {_ONE}", get_message, "get_message", since=3),
    operation(f"DELETE {_ONE}", delete_message, "delete_message", status=204, since=3),
)
