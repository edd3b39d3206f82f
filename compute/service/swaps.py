"""The state of a volume swap, and its commit point.

Until the commit, the guest writes to the old volume, and afterwards only to the new one. The host
pauses the guest before it reports that both are equal, and resumes it only when its desired state
no longer has the swap. So whatever crashes, the volume in the disk's row has every write.
"""

from __future__ import annotations

from compute.driver.interface import Found, MirrorPhase, Phase, mirror_key
from compute.model.rows import DiskRow, ServerRow
from compute.service import servers
from compute.service.servers import DISKS
from compute.service.transaction import Transaction

PLANNED, COPYING, COMMITTED, ABORTED = "planned", "copying", "committed", "aborted"
_ENDED = (Phase.DEAD, Phase.HALTED, Phase.BROKEN, Phase.SAVED)


def uri_of(disk: DiskRow) -> str:
    """Return the export that a disk is being copied to, or ""."""
    return disk["swap"]["uri"] if disk["swap"].get("state") == COPYING else ""


def change(tx: Transaction, server: ServerRow, disk: DiskRow, /, **values: object) -> None:
    """Update the swap of a disk, and the host's desired state."""
    tx.update(DISKS, DISKS.c.id == disk["id"], swap=disk["swap"] | values)
    servers.notify_host(tx, server)


def abort(tx: Transaction, server: ServerRow, disk: DiskRow, reason: str) -> None:
    """Keep the guest on its old volume, unless the swap has been decided."""
    if disk["swap"].get("state") in (PLANNED, COPYING):
        change(tx, server, disk, state=ABORTED, reason=reason)


def handle_report(tx: Transaction, server: ServerRow, guest: Found | None, problem: str) -> None:
    """Commit or abort a server's swap now, so that this report's response resumes the guest."""
    for disk in filter(uri_of, servers.disks_of(tx, server["id"])):
        mirror = guest.mirrors.get(disk["id"]) if guest else None
        if mirror and mirror.target != mirror_key(uri_of(disk)):
            mirror = None  # left by an earlier swap
        if guest is None or guest.phase in _ENDED:
            abort(tx, server, disk, "The volume was not copied: the guest stopped.")
        elif mirror and mirror.phase is MirrorPhase.SYNCED:
            _commit(tx, server, disk)
        elif reason := (mirror and mirror.reason) or problem:
            abort(tx, server, disk, f"The volume was not copied: {reason}.")


def _commit(tx: Transaction, server: ServerRow, disk: DiskRow) -> None:
    swap = disk["swap"]
    values = {name: swap[name] for name in ("attachment_id", "uri", "home")}
    if not swap["is_migration"]:
        values |= {"volume_id": swap["volume_id"], "size_gib": swap["size_gib"], "source": None}
        values["serial"] = {"id": servers.serial_of(server, disk), "starts": server["starts"]}
    tx.update(DISKS, DISKS.c.id == disk["id"], **values)
    change(tx, server, disk, state=COMMITTED, attachment_id=disk["attachment_id"])
