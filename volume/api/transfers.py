"""Transfers of volumes between projects, at their old path and at that of 3.55."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, enclosed
from volume import model
from volume.api.bodies import Closed, Id, OptionalText, Text
from volume.api.calls import charged, links, operation, told, transaction
from volume.api.listing import Lister, is_detailed
from volume.facade import Volumes
from volume.service import transfers
from volume.service.transaction import Transaction

LISTER = Lister("transfers", model.transfers, ("name", "volume_id"))


class NewTransfer(Closed):
    """A volume that is offered."""

    volume_id: Id
    name: OptionalText = None
    no_snapshots: bool = False


class Acceptance(Closed):
    """The key of a transfer."""

    auth_key: Text


def _brief(call: Call[Any], row: Json) -> Json:
    shown = {name: row[name] for name in ("id", "name", "volume_id")}
    return shown | {"links": links(call, f"os-volume-transfer/{row['id']}")}


def _show(call: Call[Any], row: Json) -> Json:
    projects = {"source_project_id": row["project_id"], "destination_project_id": None}
    return {
        **_brief(call, row),
        "created_at": row["created_at"],
        **call.since(55, no_snapshots=row["no_snapshots"]),
        **call.since(57, accepted=False, **projects),
    }


@transaction
def list_transfers(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List transfers."""
    show = _show if is_detailed(call) else _brief
    return LISTER.answer(tx, call, lambda row: show(call, row))


@transaction
def create_transfer(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Offer a volume to whoever gets the key."""
    row = transfers.create(tx, **told(call).model_dump())
    return {"transfer": _show(call, row) | {"auth_key": row["auth_key"]}}


@transaction
def get_transfer(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a transfer."""
    row = tx.get(model.transfers, call.path["transfer_id"], transfers.KIND)
    return {"transfer": _show(call, row)}


@transaction
def delete_transfer(tx: Transaction, call: Call[None]) -> None:
    """Take an offer back."""
    transfers.delete(tx, call.path["transfer_id"])


@charged()
def accept_transfer(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Take a volume that is offered."""
    row = transfers.accept(tx, call.path["transfer_id"], told(call).auth_key)
    return {"transfer": _brief(call, row)}


_NEW, _KEY = enclosed("transfer", NewTransfer), enclosed("accept", Acceptance)


def _routes(path: str, minor: int) -> Iterator[Route[Volumes, Any]]:
    one, may = f"{path}/{{transfer_id}}", "transfer_volume"
    yield operation(f"GET {path}", list_transfers, "get_transfer", since=minor)
    yield operation(f"GET {path}/detail", list_transfers, "get_transfer", since=minor)
    yield operation(f"POST {path}", create_transfer, may, _NEW, 202, minor)
    yield operation(f"GET {one}", get_transfer, "get_transfer", since=minor)
    yield operation(f"DELETE {one}", delete_transfer, may, None, 202, minor)
    yield operation(f"POST {one}/accept", accept_transfer, may, _KEY, 202, minor)


ROUTES = (*_routes("os-volume-transfer", 0), *_routes("volume-transfers", 55))
