"""The transaction of the orchestration service."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from atoll.crypto.sealer import Sealer
from atoll.sql import transaction
from orchestration.template.secrecy import pack, unpack

SEALED_CONTEXT: Final = "atoll 2026 what users give to stacks"


@dataclass(kw_only=True, eq=False)
class Transaction(transaction.Transaction):
    """A transaction that can encrypt columns and wakes the engine on commit.

    Attributes:
        sealer: encrypts values that may contain secrets.
        bind_id: see `orchestration.service.signal_keys.SignalKeys.bind`.
        stale: ids of the stacks that the engine must process after the commit.
    """

    sealer: Sealer
    bind_id: Callable[[str], str] = str
    stale: set[str] = field(default_factory=set)

    def seal(self, value: Any, about: str) -> bytes:
        """Encrypt a value, bound to `about`, which is usually the id of its row."""
        return self.sealer.seal(pack(value), about.encode())

    def open(self, sealed: bytes | None, about: str) -> Any:
        """Decrypt a value from `seal`; a NULL column yields None."""
        return None if sealed is None else unpack(self.sealer.open(bytes(sealed), about.encode()))
