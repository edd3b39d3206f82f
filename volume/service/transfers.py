"""Transfers: a volume goes to the project of whoever has its key. Only the key's hash is kept."""

from __future__ import annotations

from hashlib import sha256
from hmac import compare_digest

from atoll.failures import InvalidError
from volume import model
from volume.errors import MissingError, StateError
from volume.model import transfers
from volume.service import metered, usage, volumes
from volume.service.work import Ref, Work

KIND = "Transfer"
AWAITING = "awaiting-transfer"


def create(work: Work, volume_id: str, name: str | None, *, no_snapshots: bool) -> Ref:
    """Offer a volume; return the transfer with its `auth_key`.

    Raises:
        MissingError: there is no such volume.
        StateError: it is not available, or belongs to a group.
    """
    volume = volumes.require("volume", volumes.get(work, volume_id), "transfer", "available")
    taken = work.where(model.snapshots, volume_id=volume_id)
    if volume["group_id"] or any(one["group_snapshot_id"] for one in taken):
        raise StateError("volume", "A volume that is transferred must not be part of a group.")
    if no_snapshots and taken:
        raise StateError("volume", "Snapshots go with their volume; delete those that must not.")
    key = work.random.randbytes(16).hex()
    work.change(model.volumes, volume_id, status=AWAITING)
    told = {"project_id": volume["project_id"], "name": name, "no_snapshots": no_snapshots}
    made = work.create(transfers, volume_id=volume_id, key_hash=_hash(key), **told)
    return {**made, "auth_key": key}


def accept(work: Work, transfer_id: str, key: str) -> Ref:
    """Give a volume and its snapshots to the caller.

    Raises:
        MissingError: there is no such transfer.
        InvalidError: the key is wrong.
        TooLargeError: the caller's project may have no more.
    """
    transfer = work.find(transfers, transfer_id)
    if transfer is None:
        raise MissingError(KIND, transfer_id)
    if not compare_digest(transfer["key_hash"], _hash(key)):
        raise InvalidError(f"Invalid auth key: Attempt to transfer {transfer_id} with a wrong one.")
    (volume,) = work.where(model.volumes, id=transfer["volume_id"])
    if volume["project_id"] != work.caller.project_id:
        usage.check_size(work, volume["size_gib"])
        usage.check(work, volume["type_id"], **usage.of_volume(work, volume))
    owner = {"project_id": work.caller.project_id, "user_id": work.caller.user_id}
    for one in work.where(model.snapshots, volume_id=volume["id"]):
        work.change(model.snapshots, one["id"], **owner)
    work.change(model.volumes, volume["id"], status="available", **owner)
    work.remove(transfers, transfer_id)
    metered.tell(work, volume | owner)
    return transfer


def delete(work: Work, transfer_id: str) -> None:
    """Take an offer back; raises MissingError if there is none."""
    transfer = work.get(transfers, transfer_id, KIND)
    work.change(model.volumes, transfer["volume_id"], status="available")
    work.remove(transfers, transfer_id)


def _hash(key: str) -> str:
    return sha256(key.encode()).hexdigest()
