"""Parses booleans from text. OpenStack's APIs differ in which spellings they accept."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, TypeAlias

Spellings: TypeAlias = Mapping[str, bool]

STRICT: Final[Spellings] = MappingProxyType({"true": True, "false": False, "1": True, "0": False})
WORDS: Final[Spellings] = MappingProxyType(
    {**STRICT, "yes": True, "no": False, "on": True, "off": False}
)
WORDS_AND_YN: Final[Spellings] = MappingProxyType({**WORDS, "y": True, "n": False})
LENIENT: Final[Spellings] = MappingProxyType({**WORDS_AND_YN, "t": True, "f": False})


def parse_boolean(
    text: str, spellings: Spellings = LENIENT, *, empty: bool | None = None
) -> bool | None:
    """Return the boolean that a text spells in any case, `empty` for "", and otherwise None."""
    return spellings.get(text.lower()) if text else empty
