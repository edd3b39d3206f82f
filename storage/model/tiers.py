"""Payloads that are stored in another storage policy than their record.

The record stays in its bucket, with its versions, locks and rows. Its own payload is empty, and
`TIER` in its system metadata points to a *tier object*: an ordinary object, which is never changed,
in a hidden container of the other policy. The name of a tier object says which version may point to
it, so that it can be deleted once that version does not.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from blake3 import blake3

from storage.model.container import ContainerRecord
from storage.model.object import (
    FRAGMENTS,
    PAYLOAD,
    TIER,
    Location,
    ObjectRecord,
    Where,
)
from storage.model.policies import Policies
from storage.model.reserved import (
    bucket_of_parts,
    parse_hidden,
    parts_name,
    tier_name,
    tier_of,
)

COMMIT_S_MAX: Final = 300.0
"""How long after a tier object was stored its writer may try to store a record that points to it.

It is well below the grace periods after which unused tier objects are deleted.
"""
_EMPTY_DIGEST: Final = blake3(b"").digest()
_OBJECT: Final = "o"
_PART: Final = "p"


class TierObject(NamedTuple):
    """Identifies a tier object.

    Attributes:
        policy: the storage policy that stores it.
        id: unique; a timestamp in hex.
        owner_container: the container of the record that may point to it: a bucket, or its parts.
        owner_name: the name of that record.
        owner_version: the version id of that record.
        naming_id: see `ContainerRecord.naming_id` of the bucket.
    """

    policy: int
    id: str
    owner_container: str
    owner_name: str
    owner_version: bytes
    naming_id: str = ""

    @property
    def stored_fields(self) -> tuple[object, ...]:
        """Its fields without an empty `naming_id`, which older releases could not read."""
        return self[:6] if self.naming_id else self[:5]

    @property
    def container(self) -> str:
        """The name of its hidden container."""
        bucket = bucket_of_parts(self.owner_container) or self.owner_container
        return tier_name(bucket, self.naming_id, self.policy)

    @property
    def name(self) -> str:
        """Its name in that container."""
        kind = _PART if bucket_of_parts(self.owner_container) else _OBJECT
        return f"{self.owner_name}\0{kind}/{self.owner_version.hex()}/{self.id}"

    @property
    def pointer(self) -> str:
        """The value of `TIER` in a record that points to it."""
        pointer = f"{self.policy}:{self.id}"
        return f"{pointer}:{self.naming_id}" if self.naming_id else pointer

    def is_used_by(self, record: ObjectRecord | None) -> bool:
        """Tell whether a record points to it."""
        return record is not None and record.system.get(TIER) == self.pointer


def tier_object_of(record: ObjectRecord) -> TierObject | None:
    """Return the tier object that holds a record's payload; None if the record has its own."""
    pointer = record.system.get(TIER)
    if pointer is None:
        return None
    policy, _, rest = pointer.partition(":")
    tier_id, _, naming_id = rest.partition(":")
    return TierObject(
        int(policy), tier_id, record.container, record.name, record.version_id, naming_id
    )


def new_tier_object(
    container: ContainerRecord, record: ObjectRecord, policy: int, now: bytes
) -> TierObject:
    """Return a tier object for a record of a bucket, or of its container of parts."""
    naming_id = container.naming_id or parse_hidden(container.name)[1]
    return TierObject(policy, now.hex(), container.name, record.name, record.version_id, naming_id)


def parse_tier_object(tier: ContainerRecord, name: str) -> TierObject:
    """Return the tier object that has a name in a container of tier objects."""
    bucket, naming_id = parse_hidden(tier.name)
    owner_name, _, rest = name.rpartition("\0")
    kind, version, tier_id = rest.split("/")
    owner = parts_name(bucket, naming_id) if kind == _PART else bucket
    return TierObject(tier.policy, tier_id, owner, owner_name, bytes.fromhex(version), naming_id)


def tiers_of(bucket: ContainerRecord, policies: Policies) -> dict[int, str]:
    """Return the containers of tier objects that a bucket may have, by policy."""
    if not policies.has_tiers:
        return {}
    return {one.number: tier_of(bucket, one.number) for one in policies.all}


def pointing_to(record: ObjectRecord, target: TierObject) -> ObjectRecord:
    """Return a record whose payload is in a tier object.

    Its empty payload gets a new id, so that repair never takes it for the one that it replaces.
    """
    system = {name: value for name, value in record.system.items() if name != FRAGMENTS}
    system[TIER], system[PAYLOAD] = target.pointer, target.id
    location = Location(Where.INLINE)
    return record._replace(system=system, payload_digest=_EMPTY_DIGEST, location=location)
