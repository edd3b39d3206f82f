"""EC2's availability zones: the region's name and a letter, such as `us-east-1a`.

Templates expect three zones, so there are at least three letters. They take turns at the cloud's
own zones: with only one of those, all letters stand for the same hosts. A resource stores its
letter, because the native services know only their own zone.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from string import ascii_lowercase
from typing import Final

from compute.ec2.account import Account
from compute.ec2.errors import invalid_value
from compute.service.hosts import hosts
from compute.service.transaction import Transaction

LETTERS_MIN: Final = 3


def zone_name(region: str, letter: str) -> str:
    """Return the name of the zone with a letter."""
    return f"{region}{letter}"


def zone_in(region: str, zone: str) -> str:
    """Return a stored zone's name under another name of the region."""
    return zone_name(region, zone[-1:])


@dataclass(frozen=True, slots=True)
class Zones:
    """A region's zones. `natives` are the compute service's zones, the default one first.

    If `region` is an alias, requests may also use the zones of `own_region`.
    """

    region: str
    natives: Sequence[str]
    own_region: str = ""

    @property
    def letters(self) -> str:
        """The letters of all zones."""
        return ascii_lowercase[: max(LETTERS_MIN, len(self.natives))]

    def name(self, letter: str) -> str:
        """Return the name of the zone with a letter."""
        return zone_name(self.region, letter)

    def id(self, letter: str) -> str:
        """Return the id of the zone with a letter."""
        return f"{self.region}-az{ascii_lowercase.index(letter) + 1}"

    def letter(self, zone: str) -> str:
        """Return the letter of a zone's name or id; empty for a native zone's name, or for "".

        Raises:
            Ec2Error: there is no such zone.
        """
        own = Zones(self.own_region or self.region, self.natives)
        for letter in self.letters:
            if zone in (self.name(letter), self.id(letter), own.name(letter), own.id(letter)):
                return letter
        if zone and zone not in self.natives:
            names = ", ".join(map(self.name, self.letters))
            raise invalid_value(zone, "AvailabilityZone", f"Valid zones: {names}.")
        return ""

    def native(self, zone: str) -> str:
        """Return the native zone behind a name or id; empty for "". Raises as `letter` does."""
        letter = self.letter(zone)
        return self.natives[ascii_lowercase.index(letter) % len(self.natives)] if letter else zone

    def name_of_native(self, native: str) -> str:
        """Return the name of the first zone that stands for a native one."""
        letters = dict(zip(self.natives, self.letters, strict=False))
        return self.name(letters.get(native, self.letters[0]))


async def read_zones(account: Account) -> Zones:
    """Return the region's zones."""
    return Zones(account.region, await account.read_compute(native_zones), account.ec2.region)


def native_zones(tx: Transaction) -> list[str]:
    """Return the compute service's zones, the default one first."""
    return sorted(hosts.zone_names(tx), key=lambda zone: zone != hosts.ZONE)
