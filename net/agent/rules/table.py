"""How rule sets are written."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass

from net.protocol.values import Address, Range

IP = {4: "ip", 6: "ip6"}
"""Version → what nftables calls its header."""
NEIGHBOURS = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, nd-router-solicit }"

_STAMP = re.compile(r"e(\d+)_r(\d+)_([0-9a-f]{16})")


@dataclass(frozen=True, slots=True, order=True)
class Stamp:
    """Which document a rule set was made of; the kernel keeps it as the name of an empty chain."""

    epoch: int
    revision: int
    digest: str

    def __str__(self) -> str:
        return f"e{self.epoch}_r{self.revision}_{self.digest}"


def read_stamp(text: str) -> Stamp | None:
    """Return the stamp that a chain's name tells, if it is one."""
    match = _STAMP.fullmatch(text)
    return Stamp(int(match[1]), int(match[2]), match[3]) if match else None


def digest(text: str) -> str:
    """Return what tells a rule set from others."""
    return hashlib.blake2b(text.encode(), digest_size=8).hexdigest()


def table(family: str, name: str, *parts: str) -> str:
    """Return the text that puts a table in the place of the one of that name."""
    body = "\n".join((f"table {family} {name} {{", *parts, "}", ""))
    return without_table(family, name) + body


def without_table(family: str, name: str) -> str:
    """Return the text that removes a table, which need not be there."""
    return f"table {family} {name}\ndelete table {family} {name}\n"


def named_set(name: str, kind: str, members: Iterable[str], options: str = "") -> str:
    """Return a set, maybe an empty one.

    Args:
        kind: `type …` or `typeof …`.
        members: written out.
        options: further statements, each with its semicolon.
    """
    return f"set {name} {{ {kind}; {options} {_elements(members)} }}"


def address_sets(name: str, members: Iterable[Address | Range]) -> str:
    """Return two sets, whose names end in the version of IP that their members have."""
    found: dict[int, set[str]] = {version: set() for version in IP}
    for member in members:
        found[member.version].add(str(member))
    options = "flags interval; auto-merge;"
    return "\n".join(
        named_set(f"{name}{version}", f"type ipv{version}_addr", sorted(texts), options)
        for version, texts in found.items()
    )


def name_set(name: str, interfaces: Iterable[str]) -> str:
    """Return a set of interfaces."""
    return named_set(name, "type ifname", (f'"{one}"' for one in interfaces))


def counter(name: str) -> str:
    """Return a counter that goes on counting when its table is replaced."""
    return f"counter {name} {{ packets 0 bytes 0 }}"


def hook(name: str, policy: str, priority: str = "filter", kind: str = "filter") -> str:
    """Return where packets enter a chain, and what becomes of those that no rule names."""
    return f"type {kind} hook {name} priority {priority}; policy {policy};"


def named_map(name: str, kind: str, members: Iterable[str]) -> str:
    """Return a map; `kind` and members have a colon between key and value."""
    return f"map {name} {{ type {kind}; {_elements(members)} }}"


def _elements(members: Iterable[str]) -> str:
    """Return the elements of a set or map, which has no such statement when it is empty."""
    inner = ", ".join(members)
    return f"elements = {{ {inner} }};" if inner else ""


def chain(name: str, *rules: str, hook: str = "") -> str:
    """Return a chain.

    Args:
        rules: one a line.
        hook: where packets enter it; empty where other chains send them.
    """
    return "\n".join((f"chain {name} {{", *([hook] if hook else []), *rules, "}"))
