"""A replica for a device that cannot be used. It answers every request with the reason."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NoReturn

from typing_extensions import Buffer

from storage.model.fragments import Fragment
from storage.model.mutation import Mutation, Outcome
from storage.model.object import ObjectRecord
from storage.replica.interface import Replica, ReplicaFailedError, StoredPayload, Upload, UploadMode
from storage.replica.reads import Answer, Arguments, Read
from storage.writer.client import DeviceUnavailableError, GiveUp, OnResult


class AbsentReplica:
    """Takes the place of a device that is missing, failed or foreign, so that the others can serve.

    Args:
        number: the device's id in the rings.
        reason: why it cannot be used.
    """

    def __init__(self, number: int, reason: str) -> None:
        self._number = number
        self._reason = reason

    @property
    def number(self) -> int:
        """The device's id in the rings."""
        return self._number

    @property
    def is_local(self) -> bool:
        """True, because it refuses without any delay."""
        return True

    @property
    def is_reachable(self) -> bool:
        """False, because it never answers."""
        return False

    @property
    def has_mail(self) -> bool:
        """False, because nothing is ever sent to it."""
        return False

    def _refuse(self) -> NoReturn:
        raise ReplicaFailedError(self._number, self._reason)

    async def read(self, what: Read[Answer, *Arguments], *arguments: *Arguments) -> Answer:
        """Refuse."""
        self._refuse()

    async def inline_payload(self, record: ObjectRecord) -> bytes:
        """Refuse."""
        self._refuse()

    async def open_payload(self, record: ObjectRecord) -> StoredPayload:
        """Refuse."""
        self._refuse()

    async def open_fragment(
        self, prefix: bytes, write_id: bytes, number: int, blocks: int = 0
    ) -> StoredPayload:
        """Refuse."""
        self._refuse()

    async def create_payload(self, write_id: bytes, mode: UploadMode = UploadMode.HASHED) -> Upload:
        """Refuse."""
        self._refuse()

    async def put_fragment(
        self, fragment: Fragment, description: dict[str, str], archive: Buffer, deadline_s: float
    ) -> None:
        """Refuse."""
        self._refuse()

    async def take(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Refuse; nothing is stored."""
        raise DeviceUnavailableError(self._reason)

    def start_commit(
        self, group: Sequence[Mutation], deadline_s: float, on_result: OnResult
    ) -> GiveUp | None:
        """Send nothing; `commit` reports the reason."""
        return None

    async def commit(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Refuse; nothing is stored."""
        raise DeviceUnavailableError(self._reason)


class ReplicaTable(dict[int, Replica]):
    """A cluster's replicas by number. Work that began under older rings may name a removed one."""

    def __missing__(self, number: int) -> Replica:
        return AbsentReplica(number, "it left the cluster")
