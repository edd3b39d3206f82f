"""What requests are made of. Cinder takes numbers and truths as text too, and so does this."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from atoll.failures import TooLargeError

SIZE_GIB_MAX = 2**31 - 1


def _nothing(value: object) -> object:
    """Return null where an empty text stands for it."""
    return None if value == "" else value


def _no_truth(value: object) -> object:
    return str(value) if isinstance(value, bool) else value


_STORABLE = r"^[^\x00]*$"
Text = Annotated[str, Field(max_length=255, pattern=_STORABLE)]
OptionalText = Text | None
Name = Annotated[str, Field(min_length=1, max_length=255, pattern=r"^\s*[^\s\x00][^\x00]*$")]
Id = Annotated[str, Field(min_length=1, max_length=36, pattern=_STORABLE)]
OptionalId = Annotated[Id | None, BeforeValidator(_nothing)]
Size = Annotated[int, Field(ge=1, le=SIZE_GIB_MAX), BeforeValidator(_no_truth)]
Key = Annotated[str, Field(min_length=1, max_length=255)]
PAIRS_MAX = 1024
Metadata = Annotated[dict[Key, Text], Field(max_length=PAIRS_MAX)]
Nothing = dict[str, Any] | str | None
"""What actions have that need nothing."""


class Open(BaseModel):
    """What Cinder's clients also say more in than it reads."""

    model_config = ConfigDict(extra="ignore", populate_by_name=True, defer_build=True)


class Closed(BaseModel):
    """What has nothing in it that nobody knows."""

    model_config = ConfigDict(extra="forbid", populate_by_name=True, defer_build=True)


class Named(Open):
    """What everything can be called; older clients write `display_name`."""

    name: OptionalText = None
    description: OptionalText = None
    display_name: OptionalText = None
    display_description: OptionalText = None

    def names(self) -> dict[str, Any]:
        """Return what is said of name and description."""
        told = self.model_dump(include=set(Named.model_fields), exclude_unset=True)
        return {key.removeprefix("display_"): told[key] for key in reversed(told)}


class Changes(Named):
    """What of a volume, snapshot or backup can be changed."""

    metadata: Metadata | None = None

    def values(self) -> dict[str, Any]:
        """Return what is said of name, description and metadata."""
        return self.names() | ({} if self.metadata is None else {"metadata": self.metadata})


class MetadataBody(Closed):
    """Metadata."""

    metadata: Metadata


def merged(old: dict[str, str], new: dict[str, str]) -> dict[str, str]:
    """Return metadata or specs with more; raises TooLargeError if those are too many."""
    if len(both := old | new) > PAIRS_MAX:
        raise TooLargeError(f"There can be {PAIRS_MAX} keys at most.")
    return both
