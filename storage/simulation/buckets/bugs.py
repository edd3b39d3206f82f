"""The patches of `storage.simulation.planted` for buckets."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

import storage.s3.buckets
import storage.simulation.buckets.activity
from atoll.concurrency import gather
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerNotEmptyError,
    ObjectMissingError,
    QuotaExceededError,
    UnavailableError,
)
from storage.model.listing import Query
from storage.model.reserved import hidden_of
from storage.model.tiers import tiers_of
from storage.model.trash import inferred
from storage.proxy.agreement.write_leases import WriteLeases
from storage.proxy.engine import Engine
from storage.proxy.listings.containers import Containers
from storage.proxy.quotas.lease import QuotaLease
from storage.simulation.buckets.rules import Quotas
from storage.simulation.buckets.successors import LateUploads, RacingCreators, RecreatedBuckets
from storage.simulation.buckets.workload import Workload
from storage.simulation.faults import DELETION_STALLS
from storage.simulation.patches import Patch, Real
from storage.simulation.scenarios import ALONE, SCATTERED, delayed, suffering


def with_workloads(*kinds: type[Workload]) -> Patch:
    """Return a patch that gives all runs these bucket workloads."""
    return Patch(storage.simulation.buckets.activity, "draw_workloads", lambda *_: list(kinds))


def _create_without_id(real: Real, *arguments: Any, **options: Any) -> Any:
    return real(*arguments, **options | {"names_by_id": False})


async def _purge_without_proof(real: Real, engine: Engine, bucket: ContainerRecord) -> None:
    async def delete(container: ContainerRecord, name: str) -> None:
        with suppress(ObjectMissingError):
            await engine.delete_object(container, name, marked=inferred(None), is_exact=False)

    async def purge(name: str) -> None:
        container, marker = await engine.container(bucket.account, name), ""
        if container is None:
            return
        while entries := await engine.list_objects(container, Query(marker=marker)):
            await gather(partial(delete, container), [entry.name for entry in entries])
            marker = entries[-1].name
        with suppress(ContainerNotEmptyError):
            await engine.delete_container(bucket.account, name)

    await gather(purge, (*hidden_of(bucket), *tiers_of(bucket, engine.policies).values()))


async def _purge_after_creation(
    real: Real, buckets: Any, account: str, name: str, *rest: Any
) -> Any:
    created = await real(buckets, account, name, *rest)
    if created and (bucket := await buckets._engine.container(account, name)):
        await _purge_without_proof(real, buckets._engine, bucket)
    return created


async def _trust_container(*_: Any) -> None:
    pass


async def _refuse_reserved(real: Real, lease: QuotaLease, *arguments: Any) -> None:
    try:
        await real(lease, *arguments)
    except UnavailableError as error:
        if "reserved" not in str(error):
            raise
        raise QuotaExceededError(lease.scope.path) from error


SHARED_NAMES = Patch(Containers, "create", _create_without_id)
"""Buckets of one name share their hidden containers, as before an upgrade is finished."""
PURGE_BY_NAME = (SHARED_NAMES, Patch(storage.s3.buckets, "purge_bucket", _purge_without_proof))
SLOW_DELETE_BUCKET = (
    ALONE,
    with_workloads(RecreatedBuckets),
    delayed(Containers, "delete", after_s=1.0),
    suffering(),
)
PURGE_AFTER_CREATION = (Patch(storage.s3.buckets.Buckets, "_make", _purge_after_creation),)
SLOW_CREATE_BUCKET = (ALONE, with_workloads(RacingCreators), suffering(DELETION_STALLS))
"""Without `DELETION_STALLS`, the run would lack `Stalls`, which also stalls the creations."""
UNCONFIRMED_CONTAINERS = (Patch(WriteLeases, "confirm", _trust_container),)
LATE_UPLOADS = (SCATTERED, with_workloads(LateUploads), suffering())
COUNTED_RESERVATIONS = (Patch(QuotaLease, "take", _refuse_reserved),)
KILLED_NEAR_QUOTA = (
    ALONE,
    with_workloads(Quotas),
    delayed(QuotaLease, "give_back", before_s=1.0),  # so that a killed worker has a reservation
    suffering("worker is killed", rate=0.2),
)
