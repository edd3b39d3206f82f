"""The cluster's role among two sites, and the standby's progress; see docs/design/sites.md."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from enum import StrEnum
from typing import Final, NamedTuple

from storage.model.errors import ReadOnlyError, UnavailableError
from storage.model.sites import is_selected
from storage.node.documents import ATTEMPTS_MAX, ClusterDocument
from storage.proxy.engine import Engine

_DOCUMENT: Final = ClusterDocument("site", "application/x-atoll-site-1")
_MARK_FIELDS: Final = ("mark", "proposed", "is_marked", "rollback", "needs_review")
"""0.4.0 cannot read these. They are stored only when they are set, which needs `SITE_MARKS`."""


class Role(StrEnum):
    """Clients can write only in the first two."""

    ALONE = "alone"
    PRIMARY = "primary"
    DEMOTED = "demoted"
    JOINING = "joining"
    STANDBY = "standby"
    PROMOTING = "promoting"


class Rollback(StrEnum):
    """Which site went back in time."""

    NONE = ""
    STANDBY = "standby"
    PRIMARY = "primary"


class Mark(NamedTuple):
    """A point in the common history of two sites; see `storage.sites.marks`.

    Attributes:
        number: counts the marks. It only tells which site is behind, because a restore repeats it.
        nonce: random.
        branch: changes after each rollback of the primary.
    """

    number: int = 0
    nonce: str = ""
    branch: str = ""


class Checkpoint(NamedTuple):
    """A moment at the primary. Writes that are acknowledged later are in these logs.

    Attributes:
        layout: a digest of the rings.
        tokens: of each device's log, in hex, by the device's number; also the `RingBounds` of
            `storage.sites.coverage`.
        final: `SiteRecord.settled`, if the primary was demoted by then.
    """

    time_ms: int = 0
    layout: str = ""
    tokens: Mapping[str, str] = {}
    final: int = 0


class ScanPosition(NamedTuple):
    """Where a full comparison continues. It lists the standby first."""

    is_at_primary: bool = False
    account: str = ""
    container: str = ""
    name: str = ""


class SiteRecord(NamedTuple):
    """The stored document.

    Attributes:
        since_ms: when the role began, or the primary's last rollback was noticed.
        accounts: the followed accounts; none for all.
        peer: the other cluster's id. It stays after a promotion, for failing back.
        secret: shared with the other site; sealed.
        invitation: the sealed secret, expiry and accounts of an unused token.
        requested, settled: count the primary's waits for its running requests.
        holder, renewals: the lease of the keeper that does the work.
        complete_ms: the standby has every write that was acknowledged before this time.
        scan: None unless a full comparison is due.
        keeps_from_ms: until that has ended, later writes of this site are set aside, not lost.
        has_recovered: whether anything was set aside since this site became a standby.
        former: the URL, authorities and sealed secret of a primary that is still to be demoted.
        mark, proposed: what both sites have stored, and what the standby is replacing it with.
        is_marked: false if the standby has applied changes for which the primary stored no mark.
        rollback: set until the full comparison has ended. The primary has it from the standby.
        needs_review: data was set aside after a rollback, and no operator has acknowledged that.
    """

    role: Role = Role.ALONE
    since_ms: int = 0
    accounts: Sequence[str] = ()
    peer: str = ""
    url: str = ""
    ca_pem: str = ""
    secret: str = ""
    invitation: tuple[str, int, Sequence[str]] | None = None
    requested: int = 0
    settled: int = 0
    holder: str = ""
    renewals: int = 0
    complete_ms: int = 0
    checkpoint: Checkpoint = Checkpoint()
    scan: ScanPosition | None = None
    keeps_from_ms: int | None = None
    backlog: int = 0
    problem: str = ""
    has_recovered: bool = False
    former: Sequence[str] | None = None
    mark: Mark = Mark()
    proposed: Mark | None = None
    is_marked: bool = False
    rollback: Rollback = Rollback.NONE
    needs_review: bool = False

    @property
    def is_writable(self) -> bool:
        """Whether clients may change the followed accounts."""
        return self.role in (Role.ALONE, Role.PRIMARY)

    @property
    def has_standby(self) -> bool:
        """Whether another site may follow this one."""
        return bool(self.secret) and not self.url


async def read_site(engine: Engine) -> tuple[SiteRecord, bytes]:
    """Return the record and its write id."""
    fields, write_id = await _DOCUMENT.read(engine)
    record = SiteRecord(**fields or {})
    return record._replace(
        role=Role(record.role),
        accounts=tuple(record.accounts),
        checkpoint=Checkpoint(*record.checkpoint),
        scan=None if record.scan is None else ScanPosition(*record.scan),
        mark=Mark(*record.mark),
        proposed=None if record.proposed is None else Mark(*record.proposed),
        rollback=Rollback(record.rollback),
    ), write_id


async def update_site(engine: Engine, change: Callable[[SiteRecord], SiteRecord]) -> SiteRecord:
    """Change the record atomically, and return it. `change` may be called several times."""
    for _ in range(ATTEMPTS_MAX):
        record, write_id = await read_site(engine)
        record = change(record)
        fields = {
            name: value
            for name, value in record._asdict().items()
            if name not in _MARK_FIELDS or value != SiteRecord._field_defaults[name]
        }
        if await _DOCUMENT.replace(engine, fields, write_id):
            return record
    raise _DOCUMENT.contended()


class SiteGuard:
    """Refuses changes of containers, accounts and keys; objects go by their container's mark."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._record = SiteRecord()

    async def refresh(self) -> None:
        """Read the record. While its partition is unavailable, the last one applies."""
        with suppress(UnavailableError):
            self._record, _ = await read_site(self._engine)

    async def check(self, account: str) -> None:
        """Raise ReadOnlyError if clients write an account at another site."""
        await self.refresh()
        if not self._record.is_writable and is_selected(self._record.accounts, account):
            raise ReadOnlyError
