"""Helpers that build nftables tables, chains and sets as text."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass

from net.protocol.values import Address, Endpoint, Range

IP = {4: "ip", 6: "ip6"}
"""The nftables name of the IP header, by IP version."""
NEIGHBOURS = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, nd-router-solicit }"

_STAMP = re.compile(r"e(\d+)_r(\d+)_([0-9a-f]{16})")


@dataclass(frozen=True, slots=True, order=True)
class Stamp:
    """The version of a rule set: epoch, revision and digest, stored as an empty chain's name."""

    epoch: int
    revision: int
    digest: str

    def __str__(self) -> str:
        return f"e{self.epoch}_r{self.revision}_{self.digest}"


def read_stamp(text: str) -> Stamp | None:
    """Parse a chain's name as a stamp; None if it is not one."""
    match = _STAMP.fullmatch(text)
    return Stamp(int(match[1]), int(match[2]), match[3]) if match else None


def digest(text: str) -> str:
    """Return a short hash of a text, such as a rule set."""
    return hashlib.blake2b(text.encode(), digest_size=8).hexdigest()


def table(family: str, name: str, *parts: str) -> str:
    """Return the commands that create a table, replacing any of that name."""
    body = "\n".join((f"table {family} {name} {{", *parts, "}", ""))
    return without_table(family, name) + body


def without_table(family: str, name: str) -> str:
    """Return the commands that delete a table, whether or not it exists."""
    return f"table {family} {name}\ndelete table {family} {name}\n"


def named_set(name: str, kind: str, members: Iterable[str], options: str = "") -> str:
    """Return the nftables definition of a named set, which may be empty.

    Args:
        kind: `type …` or `typeof …`.
        members: elements in nftables syntax.
        options: further statements, each with its semicolon.
    """
    return f"set {name} {{ {kind}; {options} {_elements(members)} }}"


def address_sets(name: str, members: Iterable[Address | Range]) -> str:
    """Return an IPv4 and an IPv6 address set, whose names end in 4 and 6."""
    by_version: dict[int, set[str]] = {version: set() for version in IP}
    for member in members:
        by_version[member.version].add(str(member))
    options = "flags interval; auto-merge;"
    return "\n".join(
        named_set(f"{name}{version}", f"type ipv{version}_addr", sorted(texts), options)
        for version, texts in by_version.items()
    )


def name_set(name: str, interfaces: Iterable[str]) -> str:
    """Return the nftables definition of a set of interface names."""
    return named_set(name, "type ifname", (f'"{one}"' for one in interfaces))


def to_endpoints(endpoints: Iterable[Endpoint]) -> list[str]:
    """Return a match for the TCP packets to each of these addresses and ports."""
    return sorted(f"{IP[at.version]} daddr {at} tcp dport {port}" for at, port in endpoints)


def counter(name: str) -> str:
    """Return a named counter. `load_rules` keeps its value when the table is replaced."""
    return f"counter {name} {{ packets 0 bytes 0 }}"


def hook(name: str, policy: str, priority: str = "filter", kind: str = "filter") -> str:
    """Return the hook statement of a base chain, with its default policy."""
    return f"type {kind} hook {name} priority {priority}; policy {policy};"


def named_map(name: str, kind: str, members: Iterable[str]) -> str:
    """Return the nftables definition of a map. `kind` and each member are written "key : value"."""
    return f"map {name} {{ type {kind}; {_elements(members)} }}"


def _elements(members: Iterable[str]) -> str:
    """Return the `elements` statement of a set or map; nftables refuses an empty one."""
    inner = ", ".join(members)
    return f"elements = {{ {inner} }};" if inner else ""


def chain(name: str, *rules: str, hook: str = "") -> str:
    """Return a chain with one rule per line. With a `hook` statement, it is a base chain."""
    return "\n".join((f"chain {name} {{", *([hook] if hook else []), *rules, "}"))
