"""Field types for request bodies. Like Nova, they accept numbers and booleans as strings."""

from __future__ import annotations

import unicodedata
from typing import Annotated
from uuid import UUID

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field


def _printable(text: str) -> str:
    if any(unicodedata.category(one) in ("Cc", "Zl", "Zp") for one in text):
        raise ValueError("must be printable")
    return text


def _trimmed(text: str) -> str:
    if text != text.strip():
        raise ValueError("must not begin or end with a space")
    return text


EMPTY_IS_NULL = BeforeValidator(lambda value: None if value == "" else value)
Text = Annotated[str, Field(max_length=255)]
Line = Annotated[Text, AfterValidator(_printable)]
Name = Annotated[Text, Field(min_length=1), AfterValidator(_printable), AfterValidator(_trimmed)]
Id = Annotated[
    str,
    Field(pattern=r"^[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}$"),
    AfterValidator(lambda text: str(UUID(text))),
]
OptionalId = Annotated[Id | None, EMPTY_IS_NULL]
Amount = Annotated[int, Field(ge=0, le=2**31 - 1)]
Count = Annotated[int, Field(ge=1, le=2**31 - 1)]
Key = Annotated[str, Field(pattern=r"^[a-zA-Z0-9_:. -]{1,255}$")]
Metadata = dict[Key, Text]
Tag = Annotated[str, Field(pattern=r"^[^,/]{1,60}$"), AfterValidator(_printable)]


class Body(BaseModel):
    """Base class of request bodies. Unknown fields are rejected."""

    model_config = ConfigDict(extra="forbid", defer_build=True)


class AllMetadata(Body):
    """Metadata of a server or an image."""

    metadata: Metadata


class MetadataItem(Body):
    """One item of metadata."""

    meta: Annotated[Metadata, Field(min_length=1, max_length=1)]
