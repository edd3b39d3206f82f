"""Patterns of the policy language: `*`, `?` and policy variables.

Source: IAM user guide, "Policy elements: Variables and tags". A pattern is converted to a regular
expression with atomic groups: each part matches at its leftmost position, and this is never
revised. So clients cannot write patterns that cause excessive backtracking.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple, Protocol

from storage.s3.policy.accounts import by_name

PATTERNS_KNOWN_MAX = 4096
_STAR = "*"
_ANY_CHARACTER = "."
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_TOKEN = re.compile(r"\$\{([^{}]*)\}|[*?]")
_VARIABLE = re.compile(r"\s*([^\s,']+)\s*(?:,\s*'([^']*)'\s*)?")


class Keys(Protocol):
    """The condition keys of a request."""

    def get(self, name: str, /) -> Sequence[str] | None:
        """Return the values of a key, or None if the request does not have it.

        Args:
            name: in lower case, such as "aws:sourceip".
        """


class Variable(NamedTuple):
    """A placeholder for the value of a condition key.

    Attributes:
        key: lower-case name.
        default: used if the request does not have the key. If it is None, the pattern then matches
            nothing.
    """

    key: str
    default: str | None


class Rest(Enum):
    """What a pattern matches after its literal beginning."""

    NOTHING = auto()
    ANYTHING = auto()
    SOMETHING = auto()
    """It depends on the text, or on a variable."""


class Glob(NamedTuple):
    """A pattern.

    Attributes:
        text: as written.
        tokens: the parsed parts: pieces of regular expressions, stars and variables.
    """

    text: str
    tokens: tuple[str | Variable, ...]

    @property
    def is_fixed(self) -> bool:
        """Whether it matches only one text, which is the same for all callers."""
        return not _TOKEN.search(self.text)

    @property
    def keys(self) -> Iterator[str]:
        """The condition keys whose values it contains."""
        return (token.key for token in self.tokens if isinstance(token, Variable))

    def matches(self, text: str, keys: Keys, *, ignore_case: bool = False) -> bool:
        """Tell whether the pattern matches a whole text.

        Values of variables are compared literally, including any stars in them.
        """
        if self._fits(text, keys, str, ignore_case):
            return True
        return any(self.keys) and self._fits(text, keys, by_name, ignore_case)

    def split(self, keys: Keys) -> tuple[str, Rest]:
        """Return the text that every match begins with, and what may follow it.

        The text ends before a variable that `keys` lacks, or whose value has several spellings.
        """
        head, tokens = "", [token for token in self.tokens if token]
        for at, token in enumerate(tokens):
            if isinstance(token, Variable):
                value = _value_of(token._replace(default=None), keys)
                if value is None or by_name(value) != value:
                    return head, Rest.SOMETHING
                head += value
            elif token in (_STAR, _ANY_CHARACTER):
                return head, Rest.ANYTHING if set(tokens[at:]) == {_STAR} else Rest.SOMETHING
            else:
                head += _ESCAPED.sub(r"\1", token)
        return head, Rest.NOTHING

    def _fits(self, text: str, keys: Keys, spell: Callable[[str], str], ignore_case: bool) -> bool:
        resolved = []
        for token in self.tokens:
            if isinstance(token, Variable):
                value = _value_of(token, keys)
                if value is None:
                    return False
                token = re.escape(spell(value))
            resolved.append(token)
        return _compile(tuple(resolved), ignore_case).fullmatch(text) is not None


def parse_glob(text: str, *, has_variables: bool = True, has_wildcards: bool = True) -> Glob:
    """Parse a pattern.

    Args:
        text: as in the policy.
        has_variables: whether `${…}` is a variable (only in version 2012-10-17).
        has_wildcards: whether `*` and `?` are wildcards.

    Raises:
        ValueError: a variable is not well-formed.
    """
    return Glob(text, tuple(_tokens(text, has_variables, has_wildcards)))


def _tokens(text: str, has_variables: bool, has_wildcards: bool) -> Iterator[str | Variable]:
    at = 0
    for found in _TOKEN.finditer(text):
        inner = found[1]
        if has_variables if inner is not None else has_wildcards:
            yield re.escape(text[at : found.start()])
            yield _variable(inner) if inner is not None else _wildcard(found[0])
            at = found.end()
    yield re.escape(text[at:])


def _wildcard(sign: str) -> str:
    return _STAR if sign == "*" else _ANY_CHARACTER


def _variable(inner: str) -> str | Variable:
    if inner in ("*", "?", "$"):
        return re.escape(inner)
    found = _VARIABLE.fullmatch(inner)
    if found is None:
        raise ValueError(f"${{{inner}}} is not a policy variable")
    return Variable(found[1].lower(), found[2])


def _value_of(variable: Variable, keys: Keys) -> str | None:
    values = keys.get(variable.key)
    if not values:
        return variable.default
    return values[0] if len(values) == 1 else None


@lru_cache(maxsize=PATTERNS_KNOWN_MAX)
def _compile(tokens: tuple[str, ...], ignore_case: bool) -> re.Pattern[str]:
    parts = [""]
    for token in tokens:
        if token == _STAR:
            parts.append("")
        else:
            parts[-1] += token
    source = parts[0]
    if len(parts) > 1:
        source += "".join(f"(?>.*?{part})" for part in parts[1:-1] if part) + ".*" + parts[-1]
    return re.compile(source, re.DOTALL | (re.IGNORECASE if ignore_case else 0))
