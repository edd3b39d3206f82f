"""An image's attributes: which exist, which a client may set, and their valid values.

In "Image service API v2" (OpenStack), the service's attributes and the users' custom properties are
members of the same JSON object.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, Final, Literal, TypeAlias

from pydantic import BaseModel, ConfigDict, Field, StringConstraints, ValidationError

from atoll.failures import ForbiddenError, InvalidError, TooLargeError
from atoll.web.errors import explain
from image.protocol import Visibility

PROPERTIES_MAX: Final = 128
TAGS_MAX: Final = 128
ID_PATTERN: Final = r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"
_NUMBER_MAX: Final = 2**31 - 1

DiskFormat: TypeAlias = Literal[
    "ami", "ari", "aki", "vhd", "vhdx", "vmdk", "raw", "qcow2", "vdi", "ploop", "iso"
]
ContainerFormat: TypeAlias = Literal[
    "ami", "ari", "aki", "bare", "ovf", "ova", "docker", "compressed"
]
Text: TypeAlias = Annotated[str, StringConstraints(max_length=255)]
Property: TypeAlias = Annotated[str, StringConstraints(max_length=65_535)]

READ_ONLY: Final = (
    "checksum",
    "created_at",
    "direct_url",
    "file",
    "locations",
    "os_hash_algo",
    "os_hash_value",
    "schema",
    "self",
    "size",
    "status",
    "stores",
    "updated_at",
    "virtual_size",
)
RESERVED: Final = ("data", "extra", "deleted", "deleted_at")


class Attributes(BaseModel):
    """The attributes that a client may set. Any other name is a custom property."""

    model_config = ConfigDict(extra="allow", strict=True)
    __pydantic_extra__: dict[str, Property] = Field(init=False)

    id: Annotated[str, StringConstraints(pattern=ID_PATTERN)] = ""
    name: Text | None = None
    owner: Annotated[str, StringConstraints(max_length=64)] | None = None
    visibility: Visibility = "shared"
    protected: bool = False
    os_hidden: bool = False
    disk_format: DiskFormat | None = None
    container_format: ContainerFormat | None = None
    min_disk: int = Field(default=0, ge=0, le=_NUMBER_MAX)
    min_ram: int = Field(default=0, ge=0, le=_NUMBER_MAX)
    tags: list[Text] = []


def check(values: Mapping[str, Any]) -> dict[str, Any]:
    """Validate attributes, and return them with the defaults filled in.

    Raises:
        InvalidError: a value is invalid.
        TooLargeError: there are too many properties or tags.
    """
    try:
        image = Attributes.model_validate(values)
    except ValidationError as error:
        raise InvalidError(explain(error)) from error
    if len(image.__pydantic_extra__) > PROPERTIES_MAX:
        raise TooLargeError(f"An image has at most {PROPERTIES_MAX} properties.")
    if len(set(image.tags)) > TAGS_MAX:
        raise TooLargeError(f"An image has at most {TAGS_MAX} tags.")
    fields = image.model_dump()
    return {**fields, "tags": sorted(set(fields["tags"]))}


def properties_of(image: Mapping[str, Any]) -> dict[str, Any]:
    """Return the custom properties among an image's attributes."""
    return {
        name: value
        for name, value in image.items()
        if name not in Attributes.model_fields and not _is_reserved(name)
    }


def settable_of(image: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of an image's attributes that a client may set."""
    return {name: value for name, value in image.items() if not _is_reserved(name)}


def _is_reserved(name: str) -> bool:
    return name in READ_ONLY or name in RESERVED or name.startswith("os_glance")


def check_names(names: Iterable[str]) -> None:
    """Check that a client may set attributes with these names.

    Raises:
        ForbiddenError: a name is read-only or reserved.
        InvalidError: a name is empty or too long.
    """
    for name in names:
        if name in READ_ONLY:
            raise ForbiddenError(f"Attribute '{name}' is read-only.")
        if _is_reserved(name):
            raise ForbiddenError(f"Attribute '{name}' is reserved.")
        if not 0 < len(name) <= 255:
            raise InvalidError("A property's name has 1 to 255 characters.")
