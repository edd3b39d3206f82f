"""Look-ups in a ring: hash of a name → partition → primaries and handoffs. No numpy, no I/O."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from weakref import WeakValueDictionary

from ring.device import TIER_LEVELS, Device
from ring.errors import RingFileError, RingInputError
from ring.file import RingFile, decode

HASH_BITS = 32
HANDOFF_STEPS_MAX = 65_536


class Ring:
    """An immutable ring with a placement.

    Attributes:
        power: there are 2^power partitions.
        partitions: how many there are.
        replicas: copies of a partition, on average over all of them.
        devices: by id; holes are None.
        rows: for each replica the device ids by partition; the last row may be shorter.
        lineage: 32 hex digits shared by all rings that derive from the same first ring, and by no
            others.
        version: grows with each change of the ring; within a lineage the highest version is valid.
        checksum: the checksum of the file, in hex; two rings of one lineage and version must agree
            on it.
        data: the file's bytes, if the ring was read from a file.
    """

    def __init__(
        self,
        *,
        power: int,
        devices: Sequence[Device | None],
        rows: Sequence[memoryview],
        lineage: str = "",
        version: int = 0,
        checksum: str = "",
        data: bytes = b"",
    ) -> None:
        self.data = data
        self.power = power
        self.partitions = 1 << power
        self.devices = tuple(devices)
        self.rows = tuple(rows)
        self.lineage = lineage
        self.version = version
        self.checksum = checksum
        self.replicas = sum(map(len, rows)) / self.partitions
        self._shift = HASH_BITS - power
        self._by_id = {device.id: device for device in self.devices if device is not None}
        whole = len(rows[-1]) == self.partitions
        self._whole_rows = self.rows if whole else self.rows[:-1]
        self._last_row = memoryview(b"") if whole else self.rows[-1]
        self._domains: tuple[tuple[Mapping[int, object], int], ...] | None = None

    @classmethod
    def load(cls, data: bytes) -> Ring:
        """Return the ring in a file's bytes. The ring keeps a view of them.

        A process that follows the cluster's changes often reads unchanged rings again. So the same
        bytes return the same object, as long as that is in use.

        Raises:
            RingFileError: the file is damaged, foreign, or has no placement yet.
        """
        ring = _in_use.get(data)
        if ring is None:
            ring = _in_use[data] = cls.from_file(decode(data), data)
        return ring

    @classmethod
    def from_file(cls, file: RingFile, data: bytes = b"") -> Ring:
        """Return the ring in a decoded file; `data` is the encoded file.

        Raises:
            RingFileError: it has no placement yet.
        """
        if not file.rows:
            raise RingFileError("the ring holds no placement yet; rebalance it first")
        return cls(
            power=file.power,
            devices=file.devices,
            rows=file.rows,
            lineage=file.lineage,
            version=file.version,
            checksum=file.checksum,
            data=data,
        )

    def partition(self, name_hash: bytes) -> int:
        """Return the partition of a name: the leading bits of its hash.

        Args:
            name_hash: at least 4 bytes.
        """
        return int.from_bytes(name_hash[:4], "big") >> self._shift

    def primaries(self, partition: int) -> tuple[Device, ...]:
        """Return the devices that hold the partition, in the order of its replicas.

        Raises:
            RingInputError: there is no such partition.
        """
        if not 0 <= partition < self.partitions:
            raise RingInputError(f"there is no partition {partition}")
        by_id = self._by_id
        found = [by_id[row[partition]] for row in self._whole_rows]
        if partition < len(self._last_row):
            found.append(by_id[self._last_row[partition]])
        return tuple(found)

    def handoffs(self, partition: int, power_max: int = HASH_BITS) -> Iterator[Device]:
        """Yield the devices that can replace a primary, in the order in which they are tried.

        These are all other devices that have partitions and are not leaving. First come devices in
        regions without any of the earlier devices, then in such zones, then on such nodes, then the
        rest. Within each group the order follows a walk over the table, from a start that depends
        only on the partition. So devices occur according to their weights, and the order hardly
        changes when the ring does. The walk is the same as Swift's (``Ring.get_more_nodes``), so
        that both agree if they share a ring. Devices that the walk never meets come last.

        Args:
            power_max: the ring's power before a split, so that the split does not change the order.

        Raises:
            RingInputError: there is no such partition.
        """
        used = [device.id for device in self.primaries(partition)]
        for domains, count in self._failure_domains():
            covered = {domains.get(device_id) for device_id in used} - {None}
            if len(covered) == count:
                continue
            for device_id in self._walk(partition, max(0, self.power - power_max)):
                domain = domains.get(device_id)
                if domain is not None and domain not in covered:
                    covered.add(domain)
                    used.append(device_id)
                    yield self._by_id[device_id]
                    if len(covered) == count:
                        break
        unmet = self._failure_domains()[-1][0].keys() - set(used)
        yield from (self._by_id[device_id] for device_id in sorted(unmet))

    def _failure_domains(self) -> tuple[tuple[Mapping[int, object], int], ...]:
        """Return for each level: device id → failure domain, and the number of domains.

        The levels are region, zone, node and device. Only devices that have partitions and are not
        leaving count, because only they can be handoffs.
        """
        if self._domains is None:
            holding = set(chain.from_iterable(self.rows))
            placed = [self._by_id[device_id] for device_id in sorted(holding)]
            levels = [
                {device.id: device.tiers[level] for device in placed if not device.leaving}
                for level in range(TIER_LEVELS)
            ]
            self._domains = tuple((level, len(set(level.values()))) for level in levels)
        return self._domains

    def _walk(self, partition: int, shift: int) -> Iterator[int]:
        """Yield the device ids in the table, once around from a pseudo-random start."""
        digest = hashlib.md5(b"%d" % (partition >> shift), usedforsecurity=False).digest()
        start, count = self.partition(digest) >> shift, self.partitions >> shift
        step = count // HANDOFF_STEPS_MAX or 1
        wrapped = step - (count - start) % step
        for position in chain(range(start, count, step), range(wrapped, start, step)):
            stop = position << shift
            for row in self._whole_rows:
                yield row[stop]
            if stop < len(self._last_row):
                yield self._last_row[stop]


_in_use: WeakValueDictionary[bytes, Ring] = WeakValueDictionary()
