"""Checks every device of a quiet cluster: its own consistency, and that replicas are equal."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import groupby

from storage.device import pack_index
from storage.device.payload import is_intact
from storage.device.references import all_references
from storage.model.account import DIGEST_KEY as ACCOUNTS
from storage.model.account import read_account
from storage.model.checksum import unpack_body
from storage.model.container import DIGEST_KEY as CONTAINERS
from storage.model.container import read_container
from storage.model.fragments import scan_fragments
from storage.model.index import Index, Snapshot, walk
from storage.model.object import (
    LOCATION_FIELD,
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    ObjectRecord,
    Where,
)
from storage.model.path import COLLECTION_ID_SIZE_BYTES
from storage.model.reserved import is_reserved
from storage.model.row import Counters, decode_counters, read_row, scan_rows
from storage.model.sums import Sum, read_sum
from storage.model.trash import walk_trash
from storage.model.version_rows import versions_id
from storage.model.versions import decode_entry, find_fault
from storage.placement.voters import Placement
from storage.simulation.checker import ViolationError
from storage.simulation.cluster import CODED, WEIGHT, Cluster
from storage.simulation.machine import Machine
from storage.simulation.rot import stored_bytes
from storage.writer.recount import count_sums


def expect(condition: object, promise: str) -> None:
    """Check a promise.

    Raises:
        ViolationError: it is broken.
    """
    if not condition:
        raise ViolationError(promise)


def inspect_cluster(cluster: Cluster, *, may_rot: bool) -> None:
    """Check that every device is consistent.

    Args:
        cluster: a quiet one.
        may_rot: whether bits were flipped, so that payloads may have been set aside.

    Raises:
        ViolationError: a device is inconsistent.
    """
    inspect_indexes(cluster)
    _check_quarantines(cluster)
    _check_weights(cluster)
    _check_account_listings(cluster)
    for machine in cluster.machines:
        for device in machine.devices:
            _inspect_device(machine, device, may_rot)


def find_difference(cluster: Cluster) -> str:
    """Describe an entry that is not on exactly its voters, or differs there; empty if none."""
    placement = cluster.placement
    held: dict[str, dict[bytes, dict[int, object]]] = {}
    owners: dict[bytes, tuple[int, ...]] = {}
    for machine in cluster.machines:
        for device in machine.devices:
            owners |= _owners(machine.indexes[device], placement)
    for machine in cluster.machines:
        for device in machine.devices:
            for table, entries in _replicated(machine.indexes[device], owners).items():
                of_table = held.setdefault(table, {})
                for key, entry in entries.items():
                    of_table.setdefault(key, {})[device] = entry
    places: dict[str, Callable[[bytes], tuple[int, ...]]] = {
        "objects": lambda key: placement.object(
            int.from_bytes(key[:POLICY_SIZE_BYTES]), key[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES]
        ),
        "rows": lambda key: owners[key[:COLLECTION_ID_SIZE_BYTES]],
        "containers": placement.container,
        "accounts": placement.account,
    }
    for table, of_table in held.items():
        for key, copies in of_table.items():
            voters = places[table](key)
            if copies.keys() != set(voters) or len(set(map(repr, copies.values()))) != 1:
                return f"{table} of devices {voters} differ at {key.hex()}: {copies}"
    return ""


def inspect_indexes(cluster: Cluster) -> None:
    """Check that the index of each device is consistent, as it must be after every commit.

    Raises:
        ViolationError: an index is not.
    """
    for machine in cluster.machines:
        for device, index in machine.indexes.items():
            with index.snapshot() as snapshot:
                _check_sums(snapshot, f"device {device}")
                _check_counters(snapshot, f"device {device}")
            if device not in cluster.drained:
                inspect_packs(cluster, device)


def inspect_packs(cluster: Cluster, device: int) -> None:
    """Check that every payload would survive a power cut now, and that packs are counted right.

    Other replicas would hide most losses from clients.

    Raises:
        ViolationError: that is not so.
    """
    machine, where = cluster.machine_of(device), f"device {device}"
    payloads, may_rot = machine.folder(device).payloads, cluster.faults.counts["bits rot"]
    with machine.indexes[device].snapshot() as snapshot:
        states, packed = dict(pack_index.walk_packs(snapshot)), set[bytes]()
        for pack, state in states.items():
            entries = dict(pack_index.walk_entries(snapshot, pack))
            live_bytes = sum(place.entry_bytes for place in entries.values())
            expect(live_bytes == state.live_bytes, f"{where}: pack {pack.hex()} is miscounted")
            path = payloads.pack_path(pack)
            file = machine.disk.durable.get(path) if path in machine.disk.files else None
            durable = memoryview(file.on_disk if file and entries else b"")
            for name, place in entries.items():
                is_whole = may_rot or is_intact(durable[place.offset : place.end], place.checksum)
                expect(file and is_whole, f"{where}: {name.hex()} is not durable in {path}")
            packed.update(entries)
        totals, held_bytes = (
            pack_index.read_totals(snapshot),
            [s.held_bytes for s in states.values()],
        )
        expect(totals.size_bytes == sum(held_bytes), f"{where}: the total of its packs is wrong")
        names = {reference.name for reference in all_references(snapshot)}
        orphans = packed - names - {entry.name for entry in walk_trash(snapshot)}
        expect(not orphans, f"{where}: entries {sorted(orphans)} without records")
        for name in sorted(names - packed):
            is_there = snapshot.get("inline", name) or payloads.path(name) in machine.disk.files
            expect(is_there or may_rot, f"{where}: payload {name.hex()} is gone")


def stored_objects(snapshot: Snapshot) -> Iterator[tuple[bytes, ObjectRecord]]:
    """Yield every object record of an index, with its key."""
    for key, body in walk(snapshot, "objects", b"", b""):
        record = decode_entry(key, unpack_body(body))
        if record is not None:
            yield key, record


def _inspect_device(machine: Machine, device: int, may_rot: bool) -> None:
    where = f"device {device}"
    with machine.indexes[device].snapshot() as snapshot:
        _check_payloads(machine, device, snapshot, where, may_rot)
        for table in ("due", "facts", "ledger"):
            for _ in walk(snapshot, table, b"", b""):
                pass  # iterating verifies every entry


def _check_sums(snapshot: Snapshot, where: str) -> None:
    names = groupby(
        ((key, unpack_body(body)) for key, body in walk(snapshot, "objects", b"", b"")),
        key=lambda entry: entry[0][:PREFIX_SIZE_BYTES],
    )
    for prefix, entries in names:
        fault = find_fault(prefix, entries)
        expect(not fault, f"{where}, {prefix.hex()}: {fault}")
    sums = count_sums(snapshot)
    for place in {*sums, *(key for key, _ in walk(snapshot, "digests", b"", b""))}:
        stored = read_sum(snapshot, place)
        expect(stored == sums.get(place, Sum()), f"{where}: sum {place!r} is not its entries'")


def _check_counters(snapshot: Snapshot, where: str) -> None:
    for key, body in walk(snapshot, "counters", b"", b""):
        counted = Counters()
        for name, row in scan_rows(snapshot, key, b""):
            counted = counted.replace(name, None, row)
        stored = decode_counters(unpack_body(body))
        expect(stored == counted, f"{where}: counters {stored} of rows {counted}")


def _check_payloads(
    machine: Machine, device: int, snapshot: Snapshot, where: str, may_rot: bool
) -> None:
    payloads = machine.folder(device).payloads
    inline, files, waiting = set(), set(), set()
    for name, size_bytes, checksum, _ in all_references(snapshot):
        if checksum:
            payloads.open(name, size_bytes, checksum).close()
        if checksum or payloads.place(name):
            files.add(payloads.locate(name)[0])
        else:
            inline.add(name)
    for _, record in stored_objects(snapshot):
        if record.location.where == Where.DAMAGED:
            waiting.add(payloads.path(record.payload_id))  # the replicator will still use it
    damaged = [one for one in scan_fragments(snapshot, CODED, b"", b"") if one.is_damaged]
    expect(not damaged, f"{where}: fragments {damaged} are still damaged")
    trashed = {entry.name for entry in walk_trash(snapshot)}
    waiting |= {payloads.locate(name)[0] for name in trashed}
    kept = {key for key, _ in snapshot.scan("inline", b"")} - (trashed - inline)
    expect(kept == inline, f"{where}: inline payloads {kept ^ inline} without records")
    found = {path for path in machine.disk.files if payloads.root in path.parents}
    expect(files <= found, f"{where}: files {files - found} are gone")
    expect(found <= files | waiting, f"{where}: files {found - files - waiting} without records")
    aside = [path for path in machine.disk.files if payloads.quarantine in path.parents]
    expect(may_rot or not aside, f"{where}: {aside} in quarantine although no bit was flipped")


def _check_weights(cluster: Cluster) -> None:
    """Check that each working device has its first weight, unless an operator changed any."""
    if not cluster.faults.counts["an operator changes the devices"]:
        for number in cluster.devices:
            weight = cluster.newest.devices[number].weight
            is_relieved = any(number in machine.relieved for machine in cluster.machines)
            if is_relieved and 0 < weight < WEIGHT:
                continue  # the keeper has lowered it, and only an operator raises it again
            expect(weight == WEIGHT, f"device {number} has weight {weight} instead of {WEIGHT}")


def _check_account_listings(cluster: Cluster) -> None:
    """Check that each living account lists all its containers, even if it was created again."""
    names = set[tuple[str, str]]()
    for machine in cluster.machines:
        for device in machine.devices:
            with machine.indexes[device].snapshot() as snapshot:
                records = (read_container(snapshot, key) for key, _ in _all(snapshot, CONTAINERS))
                names |= {(one.account, one.name) for one in records if one and one.alive}
    for account_name, name in sorted(names):
        name_hash = cluster.hasher(account_name)
        device = cluster.placement.account(name_hash)[0]
        with cluster.machine_of(device).indexes[device].snapshot() as snapshot:
            account = read_account(snapshot, name_hash)
            if account is not None and account.alive and not is_reserved(name):
                row = read_row(snapshot, account.id, name.encode())
                expect(row is not None and not row.deleted, f"{account_name} does not list {name}")


def _check_quarantines(cluster: Cluster) -> None:
    """Check that no payload was set aside that equals the one that is served now."""
    folders = [
        (machine.disk.files, machine.folder(device).payloads)
        for machine in cluster.machines
        for device in machine.devices
    ]
    served = {
        name.hex(): stored
        for device in cluster.devices
        for name, stored in stored_bytes(cluster.machine_of(device), device).items()
    }
    for files, payloads in folders:
        for path, file in files.items():
            if payloads.quarantine in path.parents:
                is_good = served.get(path.name) == bytes(file.written)
                expect(not is_good, f"{path} was set aside though nothing is wrong with it")


def _owners(index: Index, placement: Placement) -> dict[bytes, tuple[int, ...]]:
    """Return, for each living container or account, the devices that hold its rows, by its id."""
    owners: dict[bytes, tuple[int, ...]] = {}
    with index.snapshot() as snapshot:
        for key, _ in _all(snapshot, CONTAINERS):
            container = read_container(snapshot, key)
            if container is not None and container.alive:
                voters = placement.container(key)
                owners |= {container.id: voters, versions_id(container.id): voters}
        for key, _ in _all(snapshot, ACCOUNTS):
            account = read_account(snapshot, key)
            if account is not None and account.alive:
                owners[account.id] = placement.account(key)
    return owners


def _replicated(index: Index, owners: Collection[bytes]) -> dict[str, dict[bytes, object]]:
    """Return those contents of an index that must be equal on all replicas.

    This excludes where a device keeps its payloads. It also excludes remains of deleted containers:
    nobody reads these, so nobody repairs them.

    Args:
        owners: ids of all living containers and accounts.
    """
    with index.snapshot() as snapshot:
        return {
            "objects": {
                key: record[:LOCATION_FIELD]
                for key, record in stored_objects(snapshot)
                if record.container_id in owners
            },
            "rows": {
                owner_id + name: row
                for owner_id in owners
                for name, row in scan_rows(snapshot, owner_id, b"")
            },
            "containers": {
                key: read_container(snapshot, key) for key, _ in _all(snapshot, CONTAINERS)
            },
            "accounts": {key: read_account(snapshot, key) for key, _ in _all(snapshot, ACCOUNTS)},
        }


def _all(snapshot: Snapshot, table: bytes) -> Iterator[tuple[bytes, bytes]]:
    return walk(snapshot, table.decode(), b"", b"")
