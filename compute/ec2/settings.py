"""Settings of the EC2 API: what AWS's names stand for in this cloud."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config import setting
from compute.ec2.names import DISTRIBUTIONS, FAMILIES


def _check_aliases(entries: tuple[str, ...]) -> str | None:
    for entry in entries:
        name, _, image = entry.partition("=")
        if name not in DISTRIBUTIONS or not image:
            return f"must be DISTRIBUTION=IMAGE, with one of {', '.join(DISTRIBUTIONS)}"
    return None


def _check_families(families: tuple[str, ...]) -> str | None:
    return None if FAMILIES.keys() >= {*families} else f"must be among {', '.join(FAMILIES)}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Ec2Settings:
    """The EC2 API."""

    image_aliases: tuple[str, ...] = setting(
        (),
        "The public images that AWS's image names stand for, by name or id, such as "
        "`amazon-linux-2023=rocky-9` (docs/reference/ec2.md).",
        check=_check_aliases,
    )
    fallback_image: str = setting(
        "tiny",
        "The public image that stands in for a distribution that the cloud does not have. If "
        "empty, lookups of that distribution find nothing.",
    )
    instance_families: tuple[str, ...] = setting(
        tuple(FAMILIES),
        "AWS's instance families that are offered in addition to the flavors.",
        check=_check_families,
    )
    accepts_encrypted: bool = setting(
        False,
        "Only record and report `Encrypted=true` for volumes, instead of encrypting them. "
        "Turn it on only if the cloud is for tests, or its disks are encrypted below Atoll.",
    )
