"""Records when each access key was last used.

A request costs one look-up in a set. Each process notes a key at most once in `RESOLUTION_S`, and
later merges its notes into one object per account. A killed process loses its unwritten notes.
"""

from __future__ import annotations

from collections.abc import Mapping
from heapq import nlargest
from typing import Final, NamedTuple

from atoll.failures import Failure
from atoll.log import get_logger
from atoll.object_store import Account
from atoll.reconciler import Report
from atoll.stored_json import read_json, write_json
from atoll.ticking import rest
from atoll.world import Clock, wall_s

SERVICE: Final = "key-usage"
"""The service account that holds the records."""
CONTAINER: Final = "v1"
RESOLUTION_S: Final = 300.0
FLUSH_INTERVAL_S: Final = 30.0
KEYS_MAX: Final = 12_000
"""Limit of an account's records, and of the keys that a process notes in `RESOLUTION_S`."""

log = get_logger(part="keys")


class KeyUse(NamedTuple):
    """The Unix time of a request, and its service, such as "s3"."""

    at_s: int
    service: str


class KeyUsage:
    """One process's view of the keys' last uses."""

    def __init__(self, records: Account, clock: Clock) -> None:
        self._records = records
        self._clock = clock
        self._noted: set[str] = set()
        self._noted_since_s = clock.monotonic_s()
        self._pending: dict[str, dict[str, KeyUse]] = {}

    def record(self, account: str, access_key: str, service: str) -> None:
        """Note a request with a valid signature of a permanent key."""
        if access_key not in self._noted and access_key and len(self._noted) < KEYS_MAX:
            self._noted.add(access_key)
            use = KeyUse(int(wall_s(self._clock)), service)
            self._pending.setdefault(account, {})[access_key] = use

    async def read(self, account: str) -> dict[str, KeyUse]:
        """Return the last uses of an account's keys; raises Failure if the store is unavailable."""
        pending = self._pending.get(account, {})
        return _merge((await self._read_stored(account))[0], pending)

    async def run(self) -> None:
        """Flush regularly, until cancelled."""
        while True:
            await rest(FLUSH_INTERVAL_S)
            await self.flush()

    async def flush(self) -> Report:
        """Store the notes. On cancel, or after a failure, the next call stores the rest."""
        if self._clock.monotonic_s() - self._noted_since_s > RESOLUTION_S - FLUSH_INTERVAL_S:
            self._noted, self._noted_since_s = set(), self._clock.monotonic_s()
        for account in list(self._pending):
            try:
                await self._flush_account(account)
            except Failure as failure:  # also if another process wrote at the same time
                log.info("cannot store the keys' last use; will retry", reason=str(failure))
        return {}

    async def _flush_account(self, account: str) -> None:
        stored, etag = await self._read_stored(account)
        notes = dict(self._pending.get(account, {}))
        await write_json(self._records, CONTAINER, account, _merge(stored, notes), etag)
        if newer := dict(self._pending.pop(account, {}).items() - notes.items()):
            self._pending[account] = newer

    async def _read_stored(self, account: str) -> tuple[dict[str, KeyUse], str]:
        stored, etag = await read_json(self._records, CONTAINER, account)
        return {key: KeyUse(*fields) for key, fields in stored.items()}, etag


def _merge(stored: Mapping[str, KeyUse], notes: Mapping[str, KeyUse]) -> dict[str, KeyUse]:
    """Return each key's later use. The oldest, usually those of deleted keys, are dropped first."""
    merged = {**stored, **{key: max(use, stored.get(key, use)) for key, use in notes.items()}}
    return {key: merged[key] for key in nlargest(KEYS_MAX, merged, merged.__getitem__)}
