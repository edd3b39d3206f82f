"""Resources that cannot carry a mark, but of which only one can exist with given properties."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from atoll.failures import ConflictError
from orchestration.resources.resource_type import Job, RefusedError, ResourceType


class Unmarked(ResourceType):
    """A resource that is recognised by its properties.

    Before creating it, the type records that it does not exist. Only with that record does `find`
    claim one after a crash; otherwise rolling back a failed creation would delete somebody else's.

    Attributes:
        had_no_record: whether earlier releases searched for it after a crash without that record.
    """

    replaces_first = True
    had_no_record = True

    async def existing(self, job: Job) -> str:
        """Return the id of the resource with the job's properties; empty if there is none."""
        raise NotImplementedError

    async def add(self, job: Job) -> str:
        """Create the resource and return its id."""
        raise NotImplementedError

    async def create(self, job: Job) -> str:
        """Create the resource.

        Raises:
            ConflictError: it already exists.
        """
        if not job.memory.get("is_free"):
            if existing_id := await self.existing(job):
                raise ConflictError(
                    f"The {self.type} {existing_id} already exists outside this stack."
                )
            await job.note(is_free=True)
        try:
            return await self.add(job)
        except RefusedError as error:
            if error.status < 500:  # nothing was created, but somebody may have been faster
                await job.note(is_free=False)
            raise

    async def find(self, job: Job) -> str:
        """Search for the resource, if it did not exist before the interrupted `create`."""
        is_ours = job.memory.get("is_free", job.given.is_lenient and self.had_no_record)
        return await self.existing(job) if is_ours else ""


class NamedResource(Unmarked):
    """A resource with a unique name.

    Attributes:
        unique: the properties whose values no two resources share.
    """

    had_no_record = False
    unique: tuple[str, ...] = ("name",)

    def physical_name(self, job: Job) -> str:
        """Return the physical resource's name."""
        return str(job["name"] or job.full_name)

    async def find_named(self, job: Job, name: str) -> str:
        """Return the id of the resource with this name, or an empty string."""
        raise NotImplementedError

    async def create_named(self, job: Job, name: str) -> str:
        """Create the resource with this name, and return its id."""
        raise NotImplementedError

    async def existing(self, job: Job) -> str:
        """Search for the resource by its name."""
        return await self.find_named(job, self.physical_name(job))

    async def add(self, job: Job) -> str:
        """Create the resource under its name."""
        return await self.create_named(job, self.physical_name(job))

    def collides(self, former: Mapping[str, Any], properties: Mapping[str, Any]) -> bool:
        """Return whether a replacement keeps the unique name, which the old resource must free."""
        return any(former.get(one) and former[one] == properties.get(one) for one in self.unique)
