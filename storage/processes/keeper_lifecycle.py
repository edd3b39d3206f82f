"""The keeper's two jobs for the lifecycle rules of buckets."""

from __future__ import annotations

from collections.abc import Callable

import trio

from atoll.roles import RoleContext
from storage.duties.duty import Duty
from storage.duties.leader import is_leader
from storage.model.container import ContainerRecord
from storage.model.event import EXPIRATION, TRANSITION, occasion
from storage.node.node import Node
from storage.processes.keeper_rounds import Rounds
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.s3.lifecycle.transitions import TransitionWorker
from storage.s3.lifecycle.worker import Lifecycle
from storage.s3.settings import S3Settings


class LifecycleJobs:
    """Expires objects, and moves them between storage classes.

    Args:
        count: counts an action of the keeper.
    """

    def __init__(
        self,
        context: RoleContext,
        node: Node,
        rounds: Rounds,
        duty: Duty,
        count: Callable[[str, int], None],
    ) -> None:
        self._world = context.world
        self._config = context.config
        self._node = node
        self._every = rounds.repeat
        self._duty = duty
        self._count = count

    async def apply_lifecycle(self) -> None:
        """The lifecycle worker: carry out what S3's lifecycle rules ask for now, in all buckets."""
        occasion.set(EXPIRATION)
        store, settings = self._node.store, self._config[S3Settings]
        multipart = Multipart(self._world, self._node.clock, store, self._config[MultipartSettings])
        lifecycle = Lifecycle(self._world, store, multipart, settings.lifecycle_day_s)

        async def once() -> None:
            is_complete = False
            while not is_complete:
                changed = self._node.follower.changed
                with self._node.epochs.request():
                    report = await lifecycle.run_once(is_interrupted=changed.is_set)
                self._count("lifecycle_expired", report.expired)
                self._count("lifecycle_removed", report.removed)
                self._count("lifecycle_aborted", report.aborted)
                is_complete = report.is_complete
                await trio.lowlevel.checkpoint()

        await self._every(settings.lifecycle_interval_s, once, is_long=True)

    async def apply_transitions(self) -> None:
        """The transition worker: move objects to the storage classes that lifecycle rules name."""
        occasion.set(TRANSITION)
        node, settings = self._node, self._config[S3Settings]

        def is_ours(bucket: ContainerRecord) -> bool:
            voters = node.placement.container(node.store.hasher(bucket.account, bucket.name))
            return is_leader(voters, node.replicas)

        spend = self._duty.spend
        worker = TransitionWorker(
            self._world, node.store, node.epochs, is_ours, spend, settings.lifecycle_day_s
        )

        async def once() -> None:
            report = await worker.run_once()
            self._count("lifecycle_moved", report.moved)
            self._count("lifecycle_moved_bytes", report.moved_bytes)
            self._count("lifecycle_postponed", report.failed)

        await self._every(settings.lifecycle_interval_s, once, is_long=True)
