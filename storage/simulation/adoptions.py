"""Stores the plain clients' objects from existing files, as volumes store their full segments."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from hashlib import md5
from typing import Any

import trio
from blake3 import blake3

from storage.model.container import ContainerRecord
from storage.model.errors import OutcomeUnknownError, StoreError
from storage.proxy.engine import Attributes
from storage.proxy.objects import adoption
from storage.proxy.payloads.copies import Copies
from storage.proxy.payloads.fanout import FAILURES
from storage.proxy.store import Store
from storage.replica.interface import Replica
from storage.simulation.activity import SEED_MIN, Activity, RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.patches import Patch, Real
from storage.simulation.workload import NOTE

SHARE = 0.2
ABSENT_SHARE = 0.15
"""The share of voters that have no file to adopt."""
PUBLISH_S_MAX = 5.0


class Adoptions(Activity):
    """Replaces PUTs by `adopt_object`, so that all checks of objects apply to it.

    Devices protect a file that a record names, and sweep orphans. That would hide a wrong decision
    to discard the files, so this checks the decision itself.
    """

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._fields: dict[bytes, dict[str, Any]] = {}  # what clients expect of a record, by digest
        self._discarded: set[bytes] = set()

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return true for a share of the runs in which containers keep their policies."""
        is_drawn = run.seed >= SEED_MIN and run.draws("adoptions", SHARE)
        return is_drawn and not run.cluster.shape.has_moves

    async def background(self) -> None:
        """Replace PUTs until cancelled."""

        def describe(real: Real, *arguments: Any) -> Any:
            record = real(*arguments)
            return record._replace(**self._fields.pop(record.payload_digest))

        def discard(real: Real, copies: Any) -> Any:
            self._discarded.add(copies._write_id)
            return real(copies)

        with (
            Patch(Store, "put_object", self._put).applied(),
            Patch(adoption, "_describe", describe).applied(),
            Patch(Copies, "discard", discard).applied(),
        ):
            await trio.sleep_forever()

    async def _put(self, real: Real, *arguments: Any, **options: Any) -> Any:
        if options.keys() != {"condition"} or not _can_adopt(*arguments):
            return await real(*arguments, **options)
        store, container, name, attributes, body = arguments
        data = b""
        while piece := await body.receive():
            data += piece
        self._fields[blake3(data).digest()] = {
            "etag": md5(data, usedforsecurity=False).hexdigest(),
            "content_type": attributes.content_type,
            "metadata": attributes.metadata,
        }
        return await self._adopt(store, container, name, data, options["condition"])

    async def _adopt(
        self, store: Store, container: ContainerRecord, name: str, data: bytes, condition: Any
    ) -> None:
        records, write_ids = store.records, set[bytes]()

        async def publish(write_id: bytes, description: dict[str, str]) -> dict[int, bytes]:
            write_ids.add(write_id)
            checksums = {}
            for number in records.writes.target(container, name).name.voters:
                replica = records.context.voters.replicas.get(number)
                if replica is not None and self._run.random.random() >= ABSENT_SHARE:
                    with suppress(*FAILURES), trio.move_on_after(PUBLISH_S_MAX):
                        checksums[number] = await write_payload(
                            replica, data, write_id, description
                        )
            return checksums

        payload = adoption.ExistingPayload(len(data), blake3(data).digest(), publish)
        check = partial(self._check, write_ids)
        try:
            await adoption.adopt_object(records, container, name, payload, condition)
        except StoreError as error:
            check("unknown" if isinstance(error, OutcomeUnknownError) else "refused")
            raise
        check("done")

    def _check(self, write_ids: set[bytes], outcome: str) -> None:
        self._run.outcomes[f"adopt: {outcome}"] += 1
        for write_id in write_ids:
            is_discarded = write_id in self._discarded
            if is_discarded != (outcome == "refused"):
                action = "discarded" if is_discarded else "kept"
                raise ViolationError(f"an adoption with the outcome {outcome!r} {action} its files")


def _can_adopt(
    store: Any, container: ContainerRecord, _name: str, attributes: Attributes, body: Any
) -> bool:
    """Return whether a plain client stores a payload that is replicated as it is."""
    is_plain = NOTE in attributes.metadata and not (attributes.system or container.is_importing)
    is_coded = store.records.context.placement.erasure(container.policy)
    has_data = getattr(body, "size_bytes", 0) > 0
    return is_plain and has_data and not (is_coded or store.puts._encryption.is_default)


async def write_payload(
    replica: Replica, data: bytes, write_id: bytes, description: dict[str, str]
) -> bytes:
    """Publish a payload file; return its checksum."""
    upload = await replica.create_payload(write_id)
    try:
        await upload.write(data)
        location, _ = await upload.publish(description)
    finally:
        upload.abandon()
    return location.checksum


HASTY_DISCARD = (Patch(adoption, "is_refusal", lambda *_: True),)
