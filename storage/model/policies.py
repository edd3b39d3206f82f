"""Storage policies: how the objects of a container are kept, and the file that defines them.

A cluster has one or more policies. Each has a number that never changes, and its own ring for
objects. `replicated` keeps whole copies. `erasure` cuts a payload into k pieces and adds m parity
pieces, any k of which restore it. Names, the default and deprecation work as in Swift
(overview_policies.rst). A storage class or location of S3 selects a policy. A policy may be
restricted to one class of devices.

The file is beside the rings. It has a version and a checksum, because every node has a copy of it
and the highest version wins. Format 2 adds device classes, and means that objects are stored by
their storage class. Older nodes refuse it, so it is written only where these features are used.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import asdict, dataclass, replace
from enum import Enum
from pathlib import Path
from typing import Any, Final

from blake3 import blake3

from atoll.config.settings import DEVICE_CLASSES
from atoll.errors import RefusedError
from atoll.world import Disk
from native.interface import FRAGMENTS_MAX

FORMAT_VERSION: Final = 2
FILE_NAME: Final = "policies.json"
COPIES_MAX: Final = 64
POLICIES_MAX: Final = 64
LEGACY_NAME: Final = "Policy-0"
"""The policy of a cluster for which none was ever defined; Swift's name for it."""

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,63}")
_CLASS = re.compile(r"[A-Z0-9][A-Z0-9_-]{0,63}")
_SHAPE = re.compile(
    r"(?:(?P<name>[^=]*)=)?"
    r"(?:(?:replicated:)?(?P<copies>\d{1,3})|(?:ec|erasure):(?P<data>\d{1,3})\+(?P<parity>\d{1,3}))"
    r"(?P<options>(?:,[^,]+)*)"
)


class PolicyError(RefusedError):
    """A policy is not valid, or contradicts another; the operator is at fault."""


class Kind(Enum):
    """How the payloads of a policy are kept."""

    REPLICATED = "replicated"
    ERASURE = "erasure"


class Reads(Enum):
    """What a read needs to be answered."""

    CONSISTENT = "consistent"
    """A majority of the voters. A read sees everything acknowledged before, or is refused."""
    AVAILABLE = "available"
    """Any voter, if there is no majority; see `storage.proxy.registers.reachable`."""


@dataclass(frozen=True, slots=True)
class Policy:
    """One storage policy.

    Attributes:
        number: never changes; part of the key of every record.
        names: as clients may write it, the preferred name first; case does not matter.
        kind: see `Kind`.
        copies: the number of copies of a replicated policy; 0 for erasure coding.
        data_count: k of an erasure coded policy; otherwise 0.
        parity_count: m of an erasure coded policy; otherwise 0.
        reads: see `Reads`.
        is_default: whether new containers get it if they ask for none.
        is_deprecated: whether new containers cannot get it; existing ones keep it.
        storage_classes: names of S3 storage classes that select it.
        device_class: the only class of devices that it uses; empty for all.
    """

    number: int
    names: tuple[str, ...]
    kind: Kind = Kind.REPLICATED
    copies: int = 0
    data_count: int = 0
    parity_count: int = 0
    reads: Reads = Reads.CONSISTENT
    is_default: bool = False
    is_deprecated: bool = False
    storage_classes: tuple[str, ...] = ()
    device_class: str = ""

    @property
    def name(self) -> str:
        """Its preferred name."""
        return self.names[0]

    @property
    def is_erasure(self) -> bool:
        """Whether payloads are erasure coded."""
        return self.kind is Kind.ERASURE

    @property
    def width(self) -> int:
        """The number of devices of a partition: the replica count of the policy's ring."""
        return self.data_count + self.parity_count if self.is_erasure else self.copies

    @property
    def voter_count(self) -> int:
        """How many devices of a partition hold its records and vote; these are the first ones."""
        if not self.is_erasure:
            return self.copies
        return min(self.width, 5 if self.parity_count > 2 else 3)

    @property
    def acknowledged_min(self) -> int:
        """How many fragments or copies must be durable before a write is acknowledged."""
        if self.is_erasure:
            return self.data_count + -(-self.parity_count // 2)
        return self.copies // 2 + 1

    @property
    def ring_name(self) -> str:
        """The name of its ring, without the file extension."""
        return f"objects-{self.number}"

    @property
    def shape(self) -> str:
        """How it keeps payloads, in the form that `parse_policy` reads."""
        if self.is_erasure:
            return f"ec:{self.data_count}+{self.parity_count}"
        return f"replicated:{self.copies}"

    def check(self) -> None:
        """Check that the policy is valid by itself.

        Raises:
            PolicyError: it is not.
        """
        for name in self.names:
            if not _NAME.fullmatch(name):
                raise PolicyError(f"policy name {name!r}: only letters, digits and hyphens, to 64")
        for name in self.storage_classes:
            if not _CLASS.fullmatch(name):
                raise PolicyError(f"storage class {name!r}: only capitals, digits, - and _, to 64")
        if self.device_class not in ("", *DEVICE_CLASSES):
            known = " or ".join(DEVICE_CLASSES)
            raise PolicyError(f"device class {self.device_class!r}: must be {known}")
        if not self.names or not 0 <= self.number < 2**16:
            raise PolicyError(f"policy {self.number} needs a name and a number below 65,536")
        if self.is_erasure:
            is_sound = self.copies == 0 and self.data_count >= 1 and self.parity_count >= 1
            if not is_sound or self.width > FRAGMENTS_MAX:
                raise PolicyError(
                    f"policy {self.name}: k and m must be at least 1, k + m at most {FRAGMENTS_MAX}"
                )
        elif self.data_count or self.parity_count or not 1 <= self.copies <= COPIES_MAX:
            raise PolicyError(f"policy {self.name}: copies must be from 1 to {COPIES_MAX}")
        if self.is_default and self.is_deprecated:
            raise PolicyError(f"policy {self.name}: the default cannot be deprecated")


@dataclass(frozen=True, slots=True)
class Policies:
    """The storage policies of a cluster.

    Attributes:
        version: grows with each change.
        all: by number, ascending; number 0 always exists.
        has_tiers: whether objects are stored in the policy of their storage class, which all nodes
            must support. Otherwise a storage class selects only the policy of a new bucket.
        listing_class: the only class of devices for containers and their listings; empty for all,
            and None if it was never set.
    """

    version: int
    all: tuple[Policy, ...]
    has_tiers: bool = False
    listing_class: str | None = None

    def __post_init__(self) -> None:
        """Check the policies against each other.

        Raises:
            PolicyError: they contradict each other.
        """
        if not self.all or len(self.all) > POLICIES_MAX or self.all[0].number != 0:
            raise PolicyError(
                f"there must be 1 to {POLICIES_MAX} policies, the first with number 0"
            )
        numbers = [policy.number for policy in self.all]
        if sorted(set(numbers)) != numbers:
            raise PolicyError("policies must stand in the order of their numbers, each once")
        if sum(policy.is_default for policy in self.all) != 1:
            raise PolicyError("one policy must be the default")
        for words in (
            [name.lower() for policy in self.all for name in policy.names],
            [name for policy in self.all for name in policy.storage_classes],
        ):
            twice = {word for word in words if words.count(word) > 1}
            if twice:
                raise PolicyError(f"{min(twice)!r} stands for two policies")
        for policy in self.all:
            policy.check()

    @property
    def default(self) -> Policy:
        """The policy of containers that ask for none."""
        return next(policy for policy in self.all if policy.is_default)

    @property
    def ring_names(self) -> tuple[str, ...]:
        """The names of the object rings, by number."""
        return tuple(policy.ring_name for policy in self.all)

    def __getitem__(self, number: int) -> Policy:
        """Return a policy by its number.

        Raises:
            KeyError: there is none.
        """
        for policy in self.all:
            if policy.number == number:
                return policy
        raise KeyError(number)

    def name_of(self, number: int) -> str:
        """Return a policy's name; for an unknown policy, a name made from its number."""
        found = [policy.name for policy in self.all if policy.number == number]
        return found[0] if found else f"Policy-{number}"

    def find(self, name: str) -> Policy | None:
        """Return the policy that has a name, or None."""
        asked = name.lower()
        for policy in self.all:
            if any(asked == one.lower() for one in policy.names):
                return policy
        return None

    def of_storage_class(self, name: str) -> Policy | None:
        """Return the policy that an S3 storage class selects, or None."""
        for policy in self.all:
            if name in policy.storage_classes:
                return policy
        return None

    def tier_of(self, storage_class: str) -> Policy | None:
        """Return the policy that stores new objects of a storage class; None for their bucket's."""
        policy = self.of_storage_class(storage_class) if self.has_tiers else None
        return None if policy is None or policy.is_deprecated else policy

    def replacing(self, policy: Policy) -> Policies:
        """Return these policies with a new definition of one of them.

        Raises:
            PolicyError: the definition contradicts the other policies.
        """
        policies = tuple(policy if one.number == policy.number else one for one in self.all)
        return self._revised(policies, self.has_tiers or _needs_tiers(policy))

    def adding(self, policy: Policy) -> Policies:
        """Return these policies and a new one, under the next free number.

        Raises:
            PolicyError: the new policy contradicts them.
        """
        number = self.all[-1].number + 1
        held = self.all
        if policy.is_default:
            held = tuple(replace(one, is_default=False) for one in held)
        policies = (*held, replace(policy, number=number))
        return self._revised(policies, self.has_tiers or _needs_tiers(policy))

    def deprecating(self, name: str) -> Policies:
        """Return these policies with one of them deprecated, so that new containers cannot get it.

        Raises:
            PolicyError: there is no such policy, or it is the default.
        """
        policy = self.find(name)
        if policy is None:
            raise PolicyError(f"there is no policy {name!r}")
        closed = replace(policy, is_deprecated=True)
        policies = tuple(closed if one is policy else one for one in self.all)
        return self._revised(policies, self.has_tiers)

    def with_listing_class(self, device_class: str) -> Policies:
        """Return these policies with listings restricted to a class of devices; empty for all."""
        return replace(self, version=self.version + 1, listing_class=device_class)

    def _revised(self, policies: tuple[Policy, ...], has_tiers: bool) -> Policies:
        return replace(self, version=self.version + 1, all=policies, has_tiers=has_tiers)

    def dump(self) -> bytes:
        """Return the contents of the file."""
        body: dict[str, Any] = {
            "format_version": FORMAT_VERSION if self.has_tiers else 1,
            "version": self.version,
            "policies": [_encode(one) for one in self.all],
        }
        if self.listing_class is not None:
            body["listing_class"] = self.listing_class
        return json.dumps({**body, "checksum": _checksum(body)}, indent=2).encode() + b"\n"

    @classmethod
    def load(cls, data: bytes) -> Policies:
        """Return the policies from the contents of a file.

        Raises:
            PolicyError: it is damaged, or of a version that this program does not know.
        """
        try:
            body = json.loads(data)
            told = body.pop("checksum")
            if told != _checksum(body):
                raise PolicyError("damaged: its checksum is another")
            if body["format_version"] not in (1, FORMAT_VERSION):
                raise PolicyError(
                    f"format version {body['format_version']}, this program knows {FORMAT_VERSION}"
                )
            policies = tuple(map(_decode, body["policies"]))
            return cls(
                int(body["version"]),
                policies,
                body["format_version"] > 1,
                body.get("listing_class"),
            )
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise PolicyError(f"damaged: {error}") from error


def _checksum(body: dict[str, Any]) -> str:
    return blake3(json.dumps(body, sort_keys=True).encode()).hexdigest()


def _needs_tiers(policy: Policy) -> bool:
    return bool(policy.storage_classes or policy.device_class)


def _encode(policy: Policy) -> dict[str, Any]:
    fields = {**asdict(policy), "kind": policy.kind.value, "reads": policy.reads.value}
    if not policy.device_class:
        del fields["device_class"]  # format 1 does not have it
    return fields


def _decode(fields: dict[str, Any]) -> Policy:
    return Policy(
        **{
            **fields,
            "names": tuple(fields["names"]),
            "kind": Kind(fields["kind"]),
            "reads": Reads(fields["reads"]),
            "storage_classes": tuple(fields["storage_classes"]),
        }
    )


def parse_policy(text: str, number: int = 0) -> Policy:
    """Return the policy that a short text describes.

    Args:
        text: `[NAME=]SHAPE[,OPTION]…`. Shapes are `3` or `replicated:3` (copies), and `ec:4+2` (k +
            m). Options are `default`, `available` for reads that need no majority (see `Reads`),
            `class=NAME` for a storage class of S3, and `devices=CLASS` for a class of devices.
            Without a name, it is called "Policy-" and its number.

    Raises:
        PolicyError: the text is not valid.
    """
    found = _SHAPE.fullmatch(text)
    if found is None:
        raise PolicyError(f"{text!r} is no policy; try 'replicated:3', 'ec:4+2' or 'cold=ec:4+2'")
    policy = Policy(number, (found["name"] or f"Policy-{number}",))
    if found["copies"]:
        policy = replace(policy, copies=int(found["copies"]))
    else:
        policy = replace(
            policy,
            kind=Kind.ERASURE,
            data_count=int(found["data"]),
            parity_count=int(found["parity"]),
        )
    for option in filter(None, found["options"].split(",")):
        name, _, value = option.partition("=")
        if name == "class" and value:
            policy = replace(policy, storage_classes=(*policy.storage_classes, value))
        elif name == "devices" and value:
            policy = replace(policy, device_class=value)
        elif option == "available":
            policy = replace(policy, reads=Reads.AVAILABLE)
        elif option == "default":
            policy = replace(policy, is_default=True)
        else:
            raise PolicyError(f"{text!r}: {option!r} is no option of a policy")
    policy.check()
    return policy


def first_policies(texts: Iterable[str], copies: int = 1) -> Policies:
    """Return the policies of a new cluster.

    Args:
        texts: see `parse_policy`; the first one is the default unless another one has that option.
        copies: the number of copies of the only policy, if no text is given.

    Raises:
        PolicyError: they make no sense.
    """
    made = [parse_policy(text, number) for number, text in enumerate(texts)]
    if not made:
        made = [Policy(0, (LEGACY_NAME,), copies=copies)]
    if not any(policy.is_default for policy in made):
        made[0] = replace(made[0], is_default=True)
    return Policies(1, tuple(made), any(map(_needs_tiers, made)))


def read_policies(disk: Disk, rings: Path) -> Policies | None:
    """Return the policies beside a node's rings; None if the folder is from before there were any.

    Args:
        rings: the folder of the rings.

    Raises:
        PolicyError: the file is damaged.
    """
    path = rings / FILE_NAME
    try:
        file = disk.open(path)
    except FileNotFoundError:
        return None
    try:
        buffer = bytearray(file.size())
        file.read_into(buffer, 0)
    finally:
        file.close()
    try:
        return Policies.load(bytes(buffer))
    except PolicyError as error:
        raise PolicyError(f"{path}: {error}") from error


def write_policies(disk: Disk, rings: Path, policies: Policies) -> None:
    """Store the policies beside a node's rings, durably and atomically."""
    disk.replace(rings / FILE_NAME, policies.dump())
