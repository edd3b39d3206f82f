"""What other services' agents need to read and write image data in the object store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, Literal, NamedTuple, TypeAlias

SERVICE: Final = "image"
"""The service account in the object store that holds images."""
CONTAINER: Final = "data"
RELAYED: Final = "relayed"
"""The container through which hosts receive pieces of images that are in other stores."""

Visibility: TypeAlias = Literal["public", "community", "shared", "private"]


class Part(NamedTuple):
    """A range of an image that a host uploads, as one part of an object in `CONTAINER`."""

    name: str
    upload_id: str
    number: int
    start: int
    stop: int


StorePart: TypeAlias = Callable[[Part], Awaitable[None]]
"""Asks a host to upload a part, and waits until it has."""
