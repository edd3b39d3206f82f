"""Transfers of volumes between projects, at the legacy path and at that of microversion 3.55."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, enclosed
from volume import model
from volume.api.bodies import Closed, Id, OptionalText, Text
from volume.api.calls import body_of, charged, links, operation, pick, transaction
from volume.api.listing import Lister, is_detailed
from volume.facade import Volumes
from volume.model import TransferRow
from volume.service import transfers
from volume.service.transaction import Transaction

LISTER = Lister("transfers", model.transfers, ("name", "volume_id"), refuses_since=None)


class NewTransfer(Closed):
    """A new transfer."""

    volume_id: Id
    name: OptionalText = None
    no_snapshots: bool = False


class Acceptance(Closed):
    """The key of a transfer."""

    auth_key: Text


def _brief(call: Call[Any], row: TransferRow) -> Json:
    view = pick(row, "id", "name", "volume_id")
    return view | {"links": links(call, f"os-volume-transfer/{row['id']}")}


def _show(call: Call[Any], row: TransferRow) -> Json:
    projects = {"source_project_id": row["project_id"], "destination_project_id": None}
    return {
        **_brief(call, row),
        "created_at": row["created_at"],
        **call.since(55, no_snapshots=row["no_snapshots"]),
        **call.since(57, accepted=False, **projects),
    }


@transaction
def list_transfers(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List transfers: the oldest first, or at `volume-transfers` from 3.59 the newest."""
    is_legacy = "/os-volume-transfer" in call.request.scope["path"] or not call.at_least(59)
    lister = replace(LISTER, is_newest_first=not is_legacy)
    show = _show if is_detailed(call) else _brief
    return lister.answer(tx, call, lambda row: show(call, row))


@transaction
def create_transfer(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create a transfer, which any project that has its key can accept."""
    row, key = transfers.create(tx, **body_of(call).model_dump())
    return {"transfer": _show(call, row) | {"auth_key": key}}


@transaction
def get_transfer(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a transfer."""
    row = tx.get(model.transfers, call.path["transfer_id"], transfers.KIND)
    return {"transfer": _show(call, row)}


@transaction
def delete_transfer(tx: Transaction, call: Call[None]) -> None:
    """Cancel a transfer."""
    transfers.delete(tx, call.path["transfer_id"])


@charged()
def accept_transfer(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Accept a transfer."""
    row = transfers.accept(tx, call.path["transfer_id"], body_of(call).auth_key)
    return {"transfer": _brief(call, row)}


_NEW, _KEY = enclosed("transfer", NewTransfer), enclosed("accept", Acceptance)


def _routes(path: str, minor: int) -> Iterator[Route[Volumes, Any]]:
    one, permission = f"{path}/{{transfer_id}}", "transfer_volume"
    yield operation(f"GET {path}", list_transfers, "get_transfer", since=minor)
    yield operation(f"GET {path}/detail", list_transfers, "get_transfer", since=minor)
    yield operation(f"POST {path}", create_transfer, permission, _NEW, 202, minor)
    yield operation(f"GET {one}", get_transfer, "get_transfer", since=minor)
    yield operation(f"DELETE {one}", delete_transfer, permission, None, 202, minor)
    yield operation(f"POST {one}/accept", accept_transfer, permission, _KEY, 202, minor)


ROUTES = (*_routes("os-volume-transfer", 0), *_routes("volume-transfers", 55))
