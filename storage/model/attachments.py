"""Sends the image in a group of mutations beside the group's msgpack, which would copy it often."""

from __future__ import annotations

from collections.abc import Sequence

from storage.model.mutation import Mutation, PackFragment, PutObject, WriteEarly
from storage.model.object import Where


def image_of(mutation: Mutation) -> bytes | memoryview:
    """Return the image that a mutation carries for a pack; empty if it has none."""
    if isinstance(mutation, PutObject):
        return mutation.payload if mutation.record.location.where == Where.FILE else b""
    return mutation.image if isinstance(mutation, (PackFragment, WriteEarly)) else b""


def detach(group: Sequence[Mutation]) -> tuple[list[Mutation], bytes | memoryview]:
    """Return a group without the image of its first mutation, and that image."""
    image = image_of(group[0]) if group else b""
    return attach(group, b"") if image else list(group), image


def attach(group: Sequence[Mutation], image: bytes | memoryview) -> list[Mutation]:
    """Reverse `detach`; raises ValueError if the group cannot have an image."""
    first, *others = group
    if isinstance(first, PutObject):
        return [first._replace(payload=image), *others]
    if isinstance(first, (PackFragment, WriteEarly)):
        return [first._replace(image=image), *others]
    raise ValueError(f"{type(first).__name__} has no image")
