"""Declares options, and reads their values from JSON or text, as oslo.config does.

@dataclass(frozen=True)
class Options:
page_size: int = option(whole(0), 0)

read_options(Options, {"page_size": "100"}).page_size
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field, fields
from pathlib import Path
from typing import Any, TypeAlias, TypeVar

from atoll.booleans import WORDS, parse_boolean

Read: TypeAlias = Callable[[Any], Any]
T = TypeVar("T")


class OptionError(ValueError):
    """An option has an invalid value. The message says why."""


def option(read: Read, default: object = None, *, is_secret: bool = False) -> Any:
    """Declare an option.

    Args:
        read: returns the converted value, or raises `OptionError`.
        default: the default, in the form in which it would be given; None for no value.
        is_secret: whether its value must never be shown.
    """
    return field(
        default_factory=lambda: None if default is None else read(default),
        metadata={"read": read, "default": default, "is_secret": is_secret},
    )


def read_options(kind: type[T], config: Mapping[str, object]) -> T:
    """Read a dataclass of options. Null stands for the default.

    Raises:
        OptionError: an option has an invalid value; the message names it.
    """
    values = {}
    for one in fields(kind):  # type: ignore[arg-type]
        if config.get(one.name) is not None:
            try:
                values[one.name] = one.metadata["read"](config[one.name])
            except OptionError as error:
                raise OptionError(f"{one.name} {error}") from error
    return kind(**values)


def text(value: object) -> str:
    """Return the value, which must be text."""
    if not isinstance(value, str):
        raise OptionError(f"must be a string, not {value!r:.50}")
    return value.strip()


def name(value: object) -> str:
    """Return the value, which must be text that is not empty."""
    parsed = text(value)
    if not parsed:
        raise OptionError("must not be empty")
    return parsed


def flag(value: object) -> bool:
    """Return a boolean, which may be given as a word."""
    parsed = parse_boolean(str(value).strip(), WORDS)
    if parsed is None or not isinstance(value, str | bool | int):
        raise OptionError(f"must be true or false, not {value!r:.50}")
    return parsed


def whole(low: int) -> Read:
    """Return a reader of whole numbers with a lower limit."""

    def read(value: object) -> int:
        try:
            parsed = int(value) if isinstance(value, str | int) else None
        except ValueError:
            parsed = None
        if parsed is None or isinstance(value, bool) or parsed < low:
            raise OptionError(f"must be an integer of at least {low}, not {value!r:.50}")
        return parsed

    return read


def seconds(value: object) -> float:
    """Return a duration."""
    try:
        parsed = float(value) if isinstance(value, str | int | float) else -1.0
    except ValueError:
        parsed = -1.0
    if isinstance(value, bool) or not 0 <= parsed < float("inf"):
        raise OptionError(f"must be a number of seconds, not {value!r:.50}")
    return parsed


def choice(*words: str) -> Read:
    """Return a reader that accepts one of some words, in upper or lower case."""

    def read(value: object) -> str:
        parsed = text(value).lower()
        if parsed not in words:
            raise OptionError(f"must be one of {', '.join(words)}, not {parsed!r:.50}")
        return parsed

    return read


def listed(value: object) -> tuple[str, ...]:
    """Return a list of texts, which may be given as one text with commas."""
    parts = value if isinstance(value, list | tuple) else text(value).split(",")
    return tuple(parsed for part in parts if (parsed := text(part)))


def pairs(value: object) -> dict[str, str]:
    """Return a mapping of texts, given as `key:value`."""
    parsed = [part.partition(":") for part in listed(value)]
    if not all(one.strip() and other.strip() for one, _, other in parsed):
        raise OptionError("must be a list of <LDAP attribute>:<API attribute>")
    return {one.strip(): other.strip() for one, _, other in parsed}


def path(value: object) -> str:
    """Return the path of an existing file or folder."""
    parsed = name(value)
    if not Path(parsed).is_absolute() or not Path(parsed).exists():
        raise OptionError(
            f"must be the absolute path of an existing file or folder, not {parsed!r}"
        )
    return parsed
