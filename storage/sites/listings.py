"""Walks two sorted listings side by side."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Protocol, TypeVar


class Named(Protocol):
    """An entry of a listing."""

    @property
    def name(self) -> str:
        """The name of its object."""


A = TypeVar("A", bound=Named)
B = TypeVar("B", bound=Named)


async def side_by_side(
    local: AsyncGenerator[A], remote: AsyncGenerator[B]
) -> AsyncGenerator[tuple[str, list[A], list[B]]]:
    """Yield each name of either listing, with its entries in both."""
    async with aclosing(local), aclosing(remote):
        here, there = await anext(local, None), await anext(remote, None)
        while names := [entry.name for entry in (here, there) if entry is not None]:
            name, ours, theirs = min(names), [], []
            while here is not None and here.name == name:
                ours.append(here)
                here = await anext(local, None)
            while there is not None and there.name == name:
                theirs.append(there)
                there = await anext(remote, None)
            yield name, ours, theirs
