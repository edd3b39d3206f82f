"""The options of one domain, which say where its users and groups are. Names are Keystone's.

Values are checked when they are set, stored as given, and converted when they are used.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from types import MappingProxyType

from atoll.json_types import Json
from identity.driver.ldap.options import LdapOptions
from identity.driver.values import choice, option, read_options, whole

SQL, KVS, LDAP = "sql", "kvs", "ldap"


@dataclass(frozen=True, slots=True, kw_only=True)
class IdentityOptions:
    """Where a domain has its users and groups.

    Attributes:
        driver: in identity's tables, in LMDB, or on an LDAP server.
        list_limit: the largest number of entries in a listing; None for the cloud's limit.
    """

    driver: str = option(choice(SQL, KVS, LDAP), SQL)
    list_limit: int | None = option(whole(1))


GROUPS: Mapping[str, type] = MappingProxyType({"identity": IdentityOptions, LDAP: LdapOptions})


def defaults() -> dict[str, Json]:
    """Return the default configuration as group → options, without secrets."""
    return {
        group: {
            one.name: one.metadata["default"]
            for one in fields(kind)
            if not one.metadata["is_secret"]
        }
        for group, kind in GROUPS.items()
    }


def is_known(group: str, option: str) -> bool:
    """Return whether this option exists."""
    return any(one.name == option for one in fields(GROUPS[group]))


def check(config: Mapping[str, Json]) -> None:
    """Check a configuration.

    Raises:
        OptionError: an option has an invalid value, or contradicts others.
    """
    for group, given in config.items():
        read_options(GROUPS[group], given)


def without_secrets(config: Mapping[str, Json]) -> dict[str, Json]:
    """Return a configuration without its secret options, for showing it."""
    known = defaults()
    public = {
        group: {name: value for name, value in held.items() if name in known[group]}
        for group, held in config.items()
    }
    return {group: held for group, held in public.items() if held}
