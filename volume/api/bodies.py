"""Building blocks of request bodies. Like Cinder, they accept numbers and booleans as strings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, TypeVar

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from atoll.failures import TooLargeError

SIZE_GIB_MAX = 2**31 - 1

T = TypeVar("T")


def _empty_to_none(value: object) -> object:
    """Convert an empty string to None."""
    return None if value == "" else value


def _reject_boolean(value: object) -> object:
    return str(value) if isinstance(value, bool) else value


_STORABLE = r"^[^\x00]*$"
Text = Annotated[str, Field(max_length=255, pattern=_STORABLE)]
OptionalText = Text | None
Name = Annotated[str, Field(min_length=1, max_length=255, pattern=r"^\s*[^\s\x00][^\x00]*$")]
Id = Annotated[str, Field(min_length=1, max_length=36, pattern=_STORABLE)]
OptionalId = Annotated[Id | None, BeforeValidator(_empty_to_none)]
Size = Annotated[int, Field(ge=1, le=SIZE_GIB_MAX), BeforeValidator(_reject_boolean)]
Key = Annotated[str, Field(min_length=1, max_length=255)]
PAIRS_MAX = 1024
Metadata = Annotated[dict[Key, Text], Field(max_length=PAIRS_MAX)]
Nothing = dict[str, Any] | str | None
"""The body of an action without parameters."""


class Open(BaseModel):
    """A body that ignores unknown fields, which Cinder's clients send."""

    model_config = ConfigDict(extra="ignore", populate_by_name=True, defer_build=True)


class Closed(BaseModel):
    """A body that rejects unknown fields."""

    model_config = ConfigDict(extra="forbid", populate_by_name=True, defer_build=True)


class Named(Open):
    """A name and a description. Older clients send `display_name` and `display_description`."""

    name: OptionalText = None
    description: OptionalText = None
    display_name: OptionalText = None
    display_description: OptionalText = None

    def names(self) -> dict[str, Any]:
        """Return the name and description, as far as the request sets them."""
        fields = self.model_dump(include=set(Named.model_fields), exclude_unset=True)
        return {key.removeprefix("display_"): fields[key] for key in reversed(fields)}


class Changes(Named):
    """The changeable attributes of a volume, snapshot or backup."""

    metadata: Metadata | None = None

    def values(self) -> dict[str, Any]:
        """Return the name, description and metadata, as far as the request sets them."""
        return self.names() | ({} if self.metadata is None else {"metadata": self.metadata})


class MetadataBody(Closed):
    """A request body with metadata key-value pairs."""

    metadata: Metadata


def merged(old: Mapping[str, T], new: Mapping[str, T]) -> dict[str, T]:
    """Merge metadata or specs; raises TooLargeError if the result has too many keys."""
    if len(both := {**old, **new}) > PAIRS_MAX:
        raise TooLargeError(f"There can be {PAIRS_MAX} keys at most.")
    return both
