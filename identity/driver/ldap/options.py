"""The options of an LDAP server: those of Keystone's section `[ldap]`, with its defaults.

https://docs.openstack.org/keystone/latest/configuration/config-options.html#ldap
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from identity.driver.ldap.names import is_name
from identity.driver.values import (
    OptionError,
    choice,
    flag,
    listed,
    name,
    option,
    pairs,
    path,
    seconds,
    text,
    whole,
)

PORTS = {"ldap": 389, "ldaps": 636}
OWN_ATTRIBUTES = frozenset(
    ("id", "name", "domain_id", "enabled", "options", "password", "password_expires_at", "links")
)
"""Attributes of users and groups that other options determine, or that are not supported."""


def urls(value: object) -> tuple[str, ...]:
    """Return the URLs of servers, given separated by commas or spaces."""
    parsed = tuple(_url(one) for one in re.split(r"[\s,]+", name(value)) if one)
    if not parsed:
        raise OptionError("must name a server")
    return parsed


def _url(url: str) -> str:
    parts = urlsplit(url)
    if parts.path.strip("/") or parts.query or parts.fragment:
        raise OptionError(f"{url!r} must not have a path, query or fragment")
    if parts.scheme == "ldapi" and parts.netloc:
        return f"ldapi://{parts.netloc}"
    if parts.scheme not in PORTS:
        raise OptionError(f"{url!r} must be ldap://host, ldaps://host or ldapi://socket")
    try:
        port = parts.port or PORTS[parts.scheme]
    except ValueError as error:
        raise OptionError(f"{url!r} has an invalid port") from error
    host = parts.hostname or "localhost"
    return f"{parts.scheme}://{f'[{host}]' if ':' in host else host}:{port}"


def dn(value: object) -> str:
    """Validate an option's value as a distinguished name, and return it."""
    parsed = text(value)
    if not is_name(parsed):
        raise OptionError(f"must be a distinguished name, not {parsed!r:.100}")
    return parsed


def condition(value: object) -> str:
    """Return a search filter (RFC 4515) in parentheses; empty if there is none."""
    from ldap3.core.exceptions import LDAPInvalidFilterError  # slow to import
    from ldap3.operation.search import parse_filter

    parsed = text(value)
    if parsed and not parsed.startswith("("):
        parsed = f"({parsed})"
    try:
        if parsed:
            parse_filter(parsed, None, False, False, None, False)
    except LDAPInvalidFilterError as error:
        raise OptionError(f"{parsed!r} is not a valid search filter: {error}") from error
    return parsed


def no(value: object) -> bool:
    """Refuse an option that is not supported and, if ignored, would silently hide users."""
    if flag(value):
        raise OptionError("true is not supported; name the servers of all partitions instead")
    return False


def mapping(value: object) -> dict[str, str]:
    """Return the additional attributes to show, and their names in the API."""
    parsed = pairs(value)
    if taken := OWN_ATTRIBUTES.intersection(parsed.values()):
        raise OptionError(f"cannot set {', '.join(sorted(taken))}")
    return parsed


@dataclass(frozen=True, slots=True, kw_only=True)
class LdapOptions:
    """How to connect to the server of a domain, and how to interpret its entries."""

    url: tuple[str, ...] = option(urls, "ldap://localhost")
    user: str | None = option(text)
    password: str | None = option(text, is_secret=True)
    use_tls: bool = option(flag, False)
    tls_cacertfile: str | None = option(path)
    tls_cacertdir: str | None = option(path)
    tls_req_cert: str = option(choice("demand", "allow", "never"), "demand")
    suffix: str = option(dn, "cn=example,cn=com")
    query_scope: str = option(choice("one", "sub"), "one")
    alias_dereferencing: str = option(
        choice("default", "always", "never", "searching", "finding"), "default"
    )
    page_size: int = option(whole(0), 0)
    chase_referrals: bool | None = option(no)

    user_tree_dn: str | None = option(dn)
    user_filter: str | None = option(condition)
    user_objectclass: str = option(name, "inetOrgPerson")
    user_id_attribute: str = option(name, "cn")
    user_name_attribute: str = option(name, "sn")
    user_mail_attribute: str = option(text, "mail")
    user_description_attribute: str = option(text, "description")
    user_default_project_id_attribute: str | None = option(text)
    user_additional_attribute_mapping: Mapping[str, str] = option(mapping, [])
    user_attribute_ignore: tuple[str, ...] = option(listed, ["default_project_id"])
    user_enabled_attribute: str = option(text, "enabled")
    user_enabled_mask: int = option(whole(0), 0)
    user_enabled_default: str = option(str, "True")
    user_enabled_invert: bool = option(flag, False)
    user_enabled_emulation: bool = option(flag, False)
    user_enabled_emulation_dn: str | None = option(dn)
    user_enabled_emulation_use_group_config: bool = option(flag, False)

    group_tree_dn: str | None = option(dn)
    group_filter: str | None = option(condition)
    group_objectclass: str = option(name, "groupOfNames")
    group_id_attribute: str = option(name, "cn")
    group_name_attribute: str = option(name, "ou")
    group_member_attribute: str = option(name, "member")
    group_members_are_ids: bool = option(flag, False)
    group_ad_nesting: bool = option(flag, False)
    group_desc_attribute: str = option(text, "description")
    group_additional_attribute_mapping: Mapping[str, str] = option(mapping, [])
    group_attribute_ignore: tuple[str, ...] = option(listed, [])

    use_pool: bool = option(flag, True)
    pool_size: int = option(whole(1), 10)
    pool_connection_lifetime: int = option(whole(1), 600)
    pool_connection_timeout: int = option(whole(-1), -1)
    connection_timeout: int = option(whole(-1), -1)
    # The options below have no effect on results. They are about writing, logs and retries.
    pool_retry_max: int = option(whole(0), 3)
    pool_retry_delay: float = option(seconds, 0.1)
    use_auth_pool: bool = option(flag, True)
    auth_pool_size: int = option(whole(1), 100)
    auth_pool_connection_lifetime: int = option(whole(1), 60)
    randomize_urls: bool = option(flag, False)
    debug_level: int | None = option(whole(-1))
    user_pass_attribute: str = option(text, "userPassword")

    def __post_init__(self) -> None:
        """Check that the options are consistent."""
        if self.use_tls and any(url.startswith("ldaps:") for url in self.url):
            raise OptionError("use_tls applies only to ldap://; ldaps:// always uses TLS")
