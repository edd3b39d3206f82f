"""Merges the change logs of all devices, and opens, clears and closes them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from blake3 import blake3

from storage.device.change_log import SELECTION_BYTES, LogPage
from storage.model.collections import Collections
from storage.model.errors import UnavailableError
from storage.model.mutation import UpdateChangeLog
from storage.model.sites import Subject
from storage.node.site_record import Checkpoint
from storage.proxy.agreement.quorum import Tally, majority
from storage.replica import reads
from storage.sites.coverage import QUEUED, Coverage, Quorums, RingBounds, coverage, may_hide_writes
from storage.sites.site import DeviceNumbers, Site

PAGE = 512


class Change(NamedTuple):
    """An entry of the logs, and the devices on which it was seen."""

    key: bytes
    subject: Subject
    devices: Sequence[int] = ()


class ChangePage(NamedTuple):
    """The changes in a range of keys.

    Attributes:
        checkpoint: the moment before they were read.
        coverage: whether they include all writes in that range since the reader's checkpoint.
        last: the greatest key in the logs.
        backlog: the number of changes in the logs, estimated.
    """

    changes: Sequence[Change]
    checkpoint: Checkpoint
    coverage: Coverage
    last: bytes
    backlog: int


class ChangeFeed:
    """The logs of one cluster."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._voters = site.store.records.context.voters
        self._placement = site.store.records.context.placement
        self._known: tuple[object, str, Quorums, DeviceNumbers | None] = None, "", (), None

    async def read(self, before: Checkpoint, after: bytes, accounts: Sequence[str]) -> ChangePage:
        """Return the changes that follow a key. A log that is closed or damaged starts anew."""
        time_ms = self._site.now_ms()
        pages = await self._voters.read_each(lambda r: r.read(reads.CHANGES, after, PAGE))
        selection = blake3(repr(list(accounts)).encode()).digest(SELECTION_BYTES)
        closed = {n: page for n, page in pages.items() if not page.token.startswith(selection)}
        tokens = {str(number): pages[number].token.hex() for number in pages.keys() - closed.keys()}
        token = selection + self._site.store.world.random.randbytes(8)
        openings = {
            number: UpdateChangeLog([key for key, _ in page.entries], token, accounts)
            for number, page in closed.items()
        }
        tokens |= dict.fromkeys(map(str, await self._commit(openings)), token.hex())
        layout, quorums, devices = self._layout()
        numbers = {*self._voters.replicas, *(devices.listed if devices else ())}
        silent = set(map(str, numbers)) - tokens.keys()
        # Even a device whose log was never opened needs an entry: it may vote, and then leave.
        tokens |= {device: before.tokens.get(device, "") for device in sorted(silent)}
        if devices is not None:
            tokens |= dict.fromkeys(map(str, sorted(devices.queued - numbers)), QUEUED)
            tokens |= RingBounds(devices.next_device, min(size for _, size in quorums)).as_tokens()
        merged: dict[bytes, tuple[Subject, list[int]]] = {}
        for number in pages.keys() - closed.keys():
            for key, subject in pages[number].entries:
                merged.setdefault(key, (subject, []))[1].append(number)
        changes = [Change(key, *merged[key]) for key in sorted(merged)[:PAGE]]
        copies = max((len(change.devices) for change in changes), default=1)
        now = Checkpoint(time_ms, layout, tokens)
        return ChangePage(
            changes,
            now,
            coverage(before, now, silent, quorums),
            max((page.last for page in pages.values()), default=b""),
            sum(page.length for page in pages.values()) // copies,
        )

    async def last_key(self) -> bytes:
        """Return the greatest key in the logs. Unlike `read`, this opens no log."""
        pages = await self._voters.read_each(lambda replica: replica.read(reads.CHANGES, b"", 0))
        return max((page.last for page in pages.values()), default=b"")

    async def clear(self, changes: Iterable[tuple[bytes, Sequence[int]]]) -> None:
        """Remove keys from the logs of some devices. One that stays is only copied again."""
        keys: dict[int, list[bytes]] = {}
        for key, devices in changes:
            for number in devices:
                keys.setdefault(number, []).append(key)
        known = keys.keys() & self._voters.replicas.keys()
        await self._commit({number: UpdateChangeLog(keys[number]) for number in known})

    async def local_backlog(self) -> int:
        """Return the number of entries on this node's devices."""
        return sum(page.length for page in (await self._local_pages(0)).values())

    async def _local_pages(self, limit: int) -> dict[int, LogPage]:
        local = [number for number, replica in self._voters.replicas.items() if replica.is_local]
        return await self._voters.read_each(lambda r: r.read(reads.CHANGES, b"", limit), local)

    async def close_local(self) -> None:
        """Close the logs of this node's devices, and remove a part of their entries."""
        pages = await self._local_pages(4 * PAGE)
        await self._commit(
            {
                number: UpdateChangeLog([key for key, _ in page.entries], b"")
                for number, page in pages.items()
                if page.token or page.entries
            }
        )

    async def accounts(self) -> list[str]:
        """Return all accounts, also deleted ones; raises UnavailableError if one may be missing."""
        names = await self._voters.read_each(lambda replica: replica.read(reads.ACCOUNT_NAMES))
        silent = set(map(str, self._voters.replicas.keys() - names.keys()))
        if may_hide_writes(silent, self._layout()[1]):
            raise UnavailableError(f"{len(silent)} devices did not list their accounts")
        return sorted(set[str]().union(*names.values()))

    async def _commit(self, updates: Mapping[int, UpdateChangeLog]) -> Sequence[int]:
        if not updates:
            return ()
        groups = {number: [update] for number, update in updates.items()}
        return (await self._voters.write(groups, Tally(groups, len(groups)))).accepted_by()

    def _layout(self) -> tuple[str, Quorums, DeviceNumbers | None]:
        placement = self._placement
        rings = [
            (placement.voters_of_collections(kind), placement.copies_of_collections(kind))
            for kind in Collections
        ] + [
            (placement.voters_of_objects(policy), placement.copies_of_objects(policy))
            for policy in placement.policies
        ]
        if (state := (self._site.rings(), rings)) != self._known[0]:
            groups = sorted({pair for ring in rings for pair in zip(*ring, strict=True)})
            quorums = {
                (frozenset(map(str, voters)), majority(min(len(voters), copies)))
                for voters, copies in groups
            }
            digest = blake3(repr((state[0], groups)).encode()).hexdigest(16)
            self._known = state, digest, quorums, self._site.devices()
        return self._known[1:]
