"""Entries that a stack manages in a collection that others may add to as well.

Rules of a security group, interfaces of a server and policies of a user can also come from other
resources or from the API. An update may remove only entries that the template itself once had.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Any

from orchestration.resources.properties import UNCERTAIN
from orchestration.resources.resource_type import Job


def dropped_entries(job: Job, name: str) -> list[Any]:
    """Return the entries of a list property, or the keys of a map, that the update removes."""
    return _without(_claimed(job, name), job[name] or ())


async def claim_entries(job: Job, name: str) -> None:
    """Record a property's old and new entries, so that an interrupted update can be undone."""
    await job.note(**{_key(name): [*dropped_entries(job, name), *(job[name] or ())]})


async def release_entries(job: Job, name: str) -> None:
    """Record that the dropped entries are gone."""
    await job.note(**{_key(name): [*(job[name] or ())]})


@asynccontextmanager
async def managing(job: Job, name: str) -> AsyncIterator[list[Any]]:
    """Yield the dropped entries to a block that removes them and adds the new ones."""
    await claim_entries(job, name)
    yield dropped_entries(job, name)
    await release_entries(job, name)


def _claimed(job: Job, name: str) -> list[Any]:
    if _key(name) in job.memory:
        return list(job.memory[_key(name)])
    former = job.former.get(name)
    return [] if former in (None, UNCERTAIN) else list(former or ())


def _without(entries: list[Any], others: Iterable[Any]) -> list[Any]:
    for other in others:
        if other in entries:
            entries.remove(other)
    return entries


def _key(name: str) -> str:
    return f"managed {name}"
