"""What an image has: which attributes there are, who sets them, and what they may be.

After "Image service API v2" (OpenStack): everything stands side by side in one JSON object, the
service's own attributes and the properties that users add.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, Final, Literal, TypeAlias

from pydantic import BaseModel, ConfigDict, Field, StringConstraints, ValidationError

from atoll.failures import ForbiddenError, InvalidError, TooLargeError
from atoll.web.errors import explain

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
Visibility: TypeAlias = Literal["public", "community", "shared", "private"]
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
    """What a client may say of an image; what has no field here is a property of its own."""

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
    """Return attributes as they are kept, with all that a client left out.

    Raises:
        InvalidError: one cannot have that value.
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
    told = image.model_dump()
    return {**told, "tags": sorted(set(told["tags"]))}


def properties_of(image: Mapping[str, Any]) -> dict[str, Any]:
    """Return what users have added to an image."""
    return {
        name: value
        for name, value in image.items()
        if name not in Attributes.model_fields and not _is_the_services(name)
    }


def settable_of(image: Mapping[str, Any]) -> dict[str, Any]:
    """Return all that a client may say of an image."""
    return {name: value for name, value in image.items() if not _is_the_services(name)}


def _is_the_services(name: str) -> bool:
    return name in READ_ONLY or name in RESERVED or name.startswith("os_glance")


def check_names(names: Iterable[str]) -> None:
    """Refuse to set what is not for clients to set.

    Raises:
        ForbiddenError: one of the names is the service's.
        InvalidError: one is no name.
    """
    for name in names:
        if name in READ_ONLY:
            raise ForbiddenError(f"Attribute '{name}' is read-only.")
        if _is_the_services(name):
            raise ForbiddenError(f"Attribute '{name}' is reserved.")
        if not 0 < len(name) <= 255:
            raise InvalidError("A property's name has 1 to 255 characters.")
