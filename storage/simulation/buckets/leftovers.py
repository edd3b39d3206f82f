"""Compares the hidden containers of a quiet cluster with what their buckets refer to."""

from __future__ import annotations

from storage.model.container import TABLE, ContainerRecord, read_container
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.reserved import bucket_of_hidden, bucket_of_payloads, is_hidden_of
from storage.model.tiers import tier_object_of
from storage.model.version_rows import VersionQuery
from storage.proxy.store import Store
from storage.simulation.buckets.model import Bucket
from storage.simulation.cluster import Cluster


async def find_leftovers(cluster: Cluster, bucket: Bucket, store: Store) -> list[str]:
    """Describe each hidden container, part or tier object that is left over or missing.

    The bucket must have no open upload.
    """
    record = await store.container(bucket.account, bucket.name)
    problems, stored = [], dict[tuple[str, str], ObjectRecord]()
    for name in _hidden_names(cluster, bucket):
        hidden = await store.container(bucket.account, name)
        if hidden is None:
            continue
        if record is None or not is_hidden_of(name, record):
            problems.append(f"the container {name!r} is left over")
        elif bucket_of_payloads(name):
            for entry in await store.list_objects(hidden, Query()):
                if payload := await store.object(hidden, entry.name):
                    stored[name, entry.name] = payload
    used = set() if record is None else await _used_by_versions(store, record)
    for part in used & stored.keys():
        used |= _tier_objects(stored[part])
    problems += [f"{name} is left over" for name in sorted(stored.keys() - used)]
    return problems + [f"{name} is missing" for name in sorted(used - stored.keys())]


def _hidden_names(cluster: Cluster, bucket: Bucket) -> list[str]:
    """Search the devices, because no listing has the containers of a deleted bucket."""
    names = set()
    for machine in cluster.machines:
        for index in machine.indexes.values():
            with index.snapshot() as snapshot:
                for key, _ in snapshot.scan(TABLE, b""):
                    record = read_container(snapshot, key)
                    if record and record.alive and bucket_of_hidden(record.name) == bucket.name:
                        names.add(record.name)
    return sorted(names)


async def _used_by_versions(store: Store, bucket: ContainerRecord) -> set[tuple[str, str]]:
    used: set[tuple[str, str]] = set()
    for entry in await store.list_versions(bucket, VersionQuery()):
        record = await store.object(bucket, entry.name, entry.version)
        if record is not None:
            used |= _tier_objects(record)
            if record.parts and (manifest := await store.manifest(bucket, record)):
                used |= {(part.container, part.name) for part in manifest.segments}
    return used


def _tier_objects(record: ObjectRecord) -> set[tuple[str, str]]:
    target = tier_object_of(record)
    return set() if target is None else {(target.container, target.name)}
