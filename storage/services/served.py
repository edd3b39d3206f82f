"""How many requests each account was served: counted by workers, kept in the store for metering.

Every worker writes its own totals to an object of its own, and goes on from there when it starts
again. A worker that is killed loses what it counted since it wrote last.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Mapping
from typing import Final

from atoll.failures import Failure, NotFoundError
from atoll.log import get_logger
from atoll.object_store import Account
from atoll.ticking import rest
from storage.model.path import RESERVED_PREFIX
from storage.proxy.engine import Engine
from storage.services.account import StoredAccount

SERVICE: Final = "requests"
"""The service account that holds the totals."""
CONTAINER: Final = "served"
INTERVAL_S: Final = 60.0
_SWIFT: Final = b"/v1/"

log = get_logger(part="requests")


class ServedRequests:
    """Counts the requests that one worker answers.

    Args:
        name: the name of this worker, unique in the cluster and the same after a restart.
    """

    def __init__(self, engine: Engine, name: str) -> None:
        async def opened() -> Engine:
            return engine

        self._account = StoredAccount(RESERVED_PREFIX + SERVICE, opened)
        self._name = name
        self._counts: dict[str, int] = {}
        self._is_changed = False
        self._has_read = False

    def count(self, account: str) -> None:
        """Count one request that an account was served."""
        self._counts[account] = self._counts.get(account, 0) + 1
        self._is_changed = True

    async def run(self) -> None:
        """Write the totals regularly, until cancelled."""
        while True:
            await rest(INTERVAL_S)
            if self._is_changed:
                try:
                    await self.write()
                except Failure as failure:
                    log.warning("the totals of requests wait for the store", reason=str(failure))

    async def write(self) -> None:
        """Write the totals, which go on from those of this worker's earlier processes.

        Raises:
            Failure: the store does not take them. They are written next time.
        """
        if not self._has_read:
            for account, count in (await _read_totals(self._account, self._name)).items():
                self._counts[account] = self._counts.get(account, 0) + count
            self._has_read = True
        self._is_changed = False
        try:
            await self._account.write(CONTAINER, self._name, self._body())
        except Failure:
            self._is_changed = True
            raise

    async def _body(self) -> AsyncIterator[bytes]:
        yield json.dumps({"version": 1, "served": self._counts}).encode()


def account_of(raw_path: bytes) -> str:
    """Return the account that a Swift path names; empty if it names none."""
    if not raw_path.startswith(_SWIFT):
        return ""
    return raw_path[len(_SWIFT) :].partition(b"/")[0].decode("latin-1")


async def read_served(account: Account) -> dict[str, int]:
    """Return how many requests each account was served, by all workers together.

    Raises:
        Failure: the store does not answer.
    """
    sums: dict[str, int] = {}
    for one in await account.list(CONTAINER):
        for name, count in (await _read_totals(account, one.name)).items():
            sums[name] = sums.get(name, 0) + count
    return sums


async def _read_totals(account: Account, name: str) -> Mapping[str, int]:
    """Return the totals of one worker; none if it has never written any."""
    try:
        async with account.read(CONTAINER, name) as found:
            data = b"".join([bytes(chunk) async for chunk in found.chunks])
    except NotFoundError:
        return {}
    served: Mapping[str, int] = json.loads(data)["served"]
    return served
