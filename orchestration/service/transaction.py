"""The transaction of the orchestration service."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final

from atoll.sealer import Sealer
from atoll.sql import transaction
from orchestration.template.secrecy import pack, unpack

SEALED_CONTEXT: Final = "atoll 2026 what users give to stacks"


@dataclass(kw_only=True, eq=False)
class Transaction(transaction.Transaction):
    """A transaction.

    Attributes:
        sealer: encrypts values that may contain secrets.
        stale: ids of the stacks that the engine must process after the commit.
    """

    sealer: Sealer
    stale: set[str] = field(default_factory=set)

    def seal(self, value: Any, about: str) -> bytes:
        """Return a value sealed, for the row with an id."""
        return self.sealer.seal(pack(value), about.encode())

    def open(self, sealed: bytes | None, about: str) -> Any:
        """Return a sealed value; None if there is none."""
        return None if sealed is None else unpack(self.sealer.open(bytes(sealed), about.encode()))
