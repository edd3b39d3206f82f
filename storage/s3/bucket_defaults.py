"""Applies `s3.keep_deleted_days` to new buckets.

Versioning is part of the new container's record, and the lifecycle rule follows. So a crash between
the two leaves a bucket that keeps too much, and never one that is unprotected.
"""

from __future__ import annotations

from collections.abc import Mapping

from atoll.aws.xml import document
from storage.model.errors import ContainerMissingError, UnavailableError
from storage.proxy.engine import ContainerCheck, Engine
from storage.s3.configuration import Configurations, pointer_of
from storage.s3.errors import S3Error
from storage.s3.lifecycle.document import ROOT
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.lifecycle.keep_deleted import keep_deleted_rule
from storage.s3.marks import ON, VERSIONING
from storage.s3.names import BucketNames, is_addressable


class BucketDefaults:
    """Gives new buckets versioning and a lifecycle rule, unless `keep_deleted_days` is 0."""

    def __init__(self, engine: Engine, keep_deleted_days: int) -> None:
        self._engine = engine
        self._days = keep_deleted_days
        self._names = BucketNames(engine)
        self.values: Mapping[str, str] = {VERSIONING: ON} if keep_deleted_days else {}

    async def add_rule(self, account: str, name: str) -> None:
        """Store the lifecycle rule of a bucket that was just created with `values`."""
        if not self._days:
            return
        bucket = await self._engine.container(account, name)
        if bucket is None:
            raise ContainerMissingError(name)
        if not pointer_of(
            bucket, LIFECYCLE
        ):  # another request may have created it at the same time
            rules = document(ROOT, [("Rule", keep_deleted_rule(self._days))])
            await Configurations(self._engine).put(bucket, LIFECYCLE, rules)

    async def create_container(
        self,
        account: str,
        name: str,
        user: str,
        values: Mapping[str, str],
        policy: int | None,
        check_existing: ContainerCheck | None = None,
    ) -> bool:
        """Create a container for Swift, as `Engine.create_container` does.

        Lifecycle rules apply only to buckets, so the container claims its name in S3. If it cannot
        have that name, it gets no versioning, because nothing would remove its old versions.
        """
        if (
            not self._days
            or not is_addressable(name)
            or await self._engine.container(account, name) is not None
            or await self._names.is_others(name, account)
        ):
            return await self._engine.create_container(
                account, name, values, policy, check_existing
            )
        if not await self._engine.create_container(
            account, name, {**self.values, **values}, policy, check_existing
        ):
            return False
        await self.add_rule(account, name)
        try:
            await self._names.take(name, account, user)
        except S3Error as error:
            if await self._names.claim_of(name, account) is None:
                raise UnavailableError(f"another account took the name {name} in S3") from error
        return True
