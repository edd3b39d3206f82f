"""Transfers: a volume goes to the project of whoever has its key. Only the key's hash is kept."""

from __future__ import annotations

from hashlib import sha256
from hmac import compare_digest

from atoll.failures import InvalidError
from atoll.json_types import Json
from volume import model
from volume.errors import MissingError, StateError
from volume.model import transfers
from volume.service import metered, usage, volumes
from volume.service.transaction import Transaction

KIND = "Transfer"
AWAITING = "awaiting-transfer"


def create(tx: Transaction, volume_id: str, name: str | None, *, no_snapshots: bool) -> Json:
    """Offer a volume; return the transfer with its `auth_key`.

    Raises:
        MissingError: there is no such volume.
        StateError: it is not available, or belongs to a group.
    """
    volume = volumes.require("volume", volumes.get(tx, volume_id), "transfer", "available")
    taken = tx.where(model.snapshots, volume_id=volume_id)
    if volume["group_id"] or any(one["group_snapshot_id"] for one in taken):
        raise StateError("volume", "A volume that is transferred must not be part of a group.")
    if no_snapshots and taken:
        raise StateError("volume", "Snapshots go with their volume; delete those that must not.")
    key = tx.random.randbytes(16).hex()
    tx.change(model.volumes, volume_id, status=AWAITING)
    told = {"project_id": volume["project_id"], "name": name, "no_snapshots": no_snapshots}
    made = tx.create(transfers, volume_id=volume_id, key_hash=_hash(key), **told)
    return {**made, "auth_key": key}


def accept(tx: Transaction, transfer_id: str, key: str) -> Json:
    """Give a volume and its snapshots to the caller.

    Raises:
        MissingError: there is no such transfer.
        InvalidError: the key is wrong.
        TooLargeError: the caller's project may have no more.
    """
    transfer = tx.find(transfers, transfer_id)
    if transfer is None:
        raise MissingError(KIND, transfer_id)
    if not compare_digest(transfer["key_hash"], _hash(key)):
        raise InvalidError(f"Invalid auth key: Attempt to transfer {transfer_id} with a wrong one.")
    (volume,) = tx.where(model.volumes, id=transfer["volume_id"])
    if volume["project_id"] != tx.caller.project_id:
        usage.check_size(tx, volume["size_gib"])
        usage.check(tx, volume["type_id"], **usage.of_volume(tx, volume))
    owner = {"project_id": tx.caller.project_id, "user_id": tx.caller.user_id}
    for one in tx.where(model.snapshots, volume_id=volume["id"]):
        tx.change(model.snapshots, one["id"], **owner)
    tx.change(model.volumes, volume["id"], status="available", **owner)
    tx.remove(transfers, transfer_id)
    metered.tell(tx, volume | owner)
    return transfer


def delete(tx: Transaction, transfer_id: str) -> None:
    """Take an offer back; raises MissingError if there is none."""
    transfer = tx.get(transfers, transfer_id, KIND)
    tx.change(model.volumes, transfer["volume_id"], status="available")
    tx.remove(transfers, transfer_id)


def _hash(key: str) -> str:
    return sha256(key.encode()).hexdigest()
