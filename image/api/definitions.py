"""The request bodies of metadata definitions."""

from __future__ import annotations

from typing import Annotated, Any, Literal, TypeAlias

from pydantic import BaseModel, ConfigDict, Field, StringConstraints, model_validator

from atoll.json_types import Json

Name: TypeAlias = Annotated[
    str, StringConstraints(min_length=1, max_length=80, pattern=r"^[^\x00-\x1f]*$")
]
_ECHOED = ("created_at", "updated_at", "self", "schema", "id", "namespace_name")


class Body(BaseModel):
    """Base class of these bodies."""

    model_config = ConfigDict(extra="forbid", allow_inf_nan=False)

    @model_validator(mode="before")
    @classmethod
    def _without_echoes(cls, body: object) -> object:
        """Drop the read-only fields that clients send back, and null values."""
        if not isinstance(body, dict):
            return body
        return {name: one for name, one in body.items() if name not in _ECHOED and one is not None}

    def stored(self) -> Json:
        """Return the body in its stored form."""
        return self.model_dump(exclude_none=True, by_alias=True)


class Tag(Body):
    """A tag that users may choose."""

    name: Name


class Tags(Body):
    """Several tags."""

    tags: list[Tag]


class Association(Body):
    """A resource type that a namespace applies to, and the prefix of its keys for that type."""

    name: Name
    prefix: Name | None = None
    properties_target: Name | None = None


class Values(Body):
    """The allowed values of a key, in JSON Schema."""

    name: Name | None = None
    title: str
    type: Literal["string", "integer", "number", "boolean", "array", "object"]
    description: str | None = None
    default: Any = None
    enum: list[Any] | None = None
    operators: list[str] | None = None
    required: list[str] | None = None
    readonly: bool | None = None
    pattern: str | None = None
    minimum: int | float | None = None
    maximum: int | float | None = None
    items: dict[str, Any] | None = None
    min_length: int | None = Field(default=None, alias="minLength", ge=0)
    max_length: int | None = Field(default=None, alias="maxLength", ge=0)
    min_items: int | None = Field(default=None, alias="minItems", ge=0)
    max_items: int | None = Field(default=None, alias="maxItems", ge=0)
    unique_items: bool | None = Field(default=None, alias="uniqueItems")
    additional_items: bool | None = Field(default=None, alias="additionalItems")


class Property(Values):
    """A metadata key."""

    name: Name


class Object(Body):
    """A group of related keys."""

    name: Name
    description: str | None = None
    required: list[str] = Field(default=[])
    properties: dict[Name, Values] = Field(default={})


class Namespace(Body):
    """A namespace of definitions."""

    namespace: Name
    display_name: str | None = Field(default=None, max_length=80)
    description: str | None = Field(default=None, max_length=500)
    visibility: Literal["public", "private"] = "private"
    protected: bool = False
    owner: str | None = Field(default=None, max_length=64)
    resource_type_associations: list[Association] = Field(default=[])
    properties: dict[Name, Values] = Field(default={})
    objects: list[Object] = Field(default=[])
    tags: list[Tag] = Field(default=[])
