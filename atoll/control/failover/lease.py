"""The lease that names the active node, and the rule for when another node may claim it.

No clocks are compared. The holder counts `VALID_S` from before it sent its last successful write.
Others count the longer `EXPIRY_S` from after they first read that write.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from typing import Final

VERSION: Final = 1
RENEW_S: Final = 2.0
VALID_S: Final = 14.0
"""The holder closes the services this long after its last renewal."""
EXPIRY_S: Final = 15.0
"""Others may claim a lease that has not changed for this long."""
REQUEST_S: Final = 6.0
"""The limit for one read or write of the lease."""
OUTAGE_S: Final = 7.0
"""A node that could not read the lease for this long assumes that nobody could renew it either."""
RECOVERY_S: Final = 8.0
"""After such an outage, the holder has this long to claim its own lease again."""
SUCCESSOR_S: Final = 5.0
"""A released lease is reserved for its successor for this long."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lease:
    """The stored record. Later versions may add fields, which this one ignores.

    Attributes:
        term: grows with each claim.
        renewal: grows with each write of the holder.
        holder: the ID of the node, or of a command that keeps the services stopped.
        name: the holder's name, for operators.
        address: "host:port" of the holder's bus, to which other nodes forward.
        tables_on: the ID of the node that last ran the services, and so has the newest tables.
        is_shared: whether the tables are in a database server. The lease then only tells nodes
            without services where to forward.
        revisions: the newest revision to which each service's tables may have been migrated.
        standbys: ID → name of the nodes that could take over.
        successor: the ID to which the holder must hand over, or has handed over.
        is_released: whether the holder has closed the services.
    """

    term: int = 0
    renewal: int = 0
    holder: str
    name: str
    address: str = ""
    tables_on: str = ""
    is_shared: bool = False
    revisions: Mapping[str, str] = field(default_factory=dict)
    standbys: Mapping[str, str] = field(default_factory=dict)
    successor: str = ""
    is_released: bool = False
    version: int = VERSION

    def encode(self) -> bytes:
        """Return the stored form."""
        return json.dumps(asdict(self), sort_keys=True).encode()

    @classmethod
    def decode(cls, data: bytes) -> Lease:
        """Parse the stored form; raises ValueError if it is not a lease."""
        stored, blank = json.loads(data), asdict(cls(holder="", name=""))
        for name, value in blank.items():
            if not isinstance(stored, dict) or type(stored.get(name)) is not type(value):
                raise ValueError(f"the lease of the services has no valid field {name!r}")
        return cls(**{one.name: stored[one.name] for one in fields(cls)})


class Watch:
    """What one node has seen of the lease, on its own monotonic clock.

    Attributes:
        lease: as last read; None if there is none, or before the first read.
    """

    def __init__(self) -> None:
        self.lease: Lease | None = None
        self._changed_s = math.inf
        self._read_s = self._recovered_s = -math.inf

    @property
    def has_read(self) -> bool:
        """Whether any read has succeeded."""
        return self._read_s > -math.inf

    def record(self, lease: Lease | None, now_s: float) -> None:
        """Record a read that has just ended."""
        if now_s - self._read_s > OUTAGE_S:
            self._recovered_s = now_s
        if lease != self.lease or not self.has_read:
            self._changed_s = now_s
        self.lease, self._read_s = lease, now_s

    @property
    def unchanged_s(self) -> float:
        """For how long the lease had not changed at the last read."""
        return max(0.0, self._read_s - self._changed_s)

    @property
    def has_expired(self) -> bool:
        """Whether, at the last read, the holder had had every chance to renew."""
        return self.unchanged_s >= EXPIRY_S and self._read_s - self._recovered_s >= RECOVERY_S

    def is_free_for(self, candidate: str) -> bool:
        """Return whether a node may claim the lease as last read.

        A node may always claim its own: only one control process runs on it at a time.
        """
        lease = self.lease
        if lease is None:
            return self.has_read
        if lease.is_released:
            is_reserved = self.unchanged_s < SUCCESSOR_S
            return lease.successor in ("", candidate) or not is_reserved
        return lease.holder == candidate or self.has_expired
