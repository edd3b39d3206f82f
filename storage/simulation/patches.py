"""Temporary replacements of functions, for planted bugs and their scenarios."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from atoll.errors import OperatorError

Real = Callable[..., Any]


class PlantedError(OperatorError):
    """A bug cannot be planted; the message says why."""


@dataclass(frozen=True, slots=True)
class Patch:
    """A replacement for a function.

    Attributes:
        owner: the module or class that contains the function.
        name: the function's name there.
        planted: is called instead; its first argument is the real function.
    """

    owner: Any
    name: Any
    planted: Callable[..., Any]

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Apply the patch while the context is open.

        Raises:
            PlantedError: the function does not exist, or is compiled.
        """
        table = vars(self.owner)
        if self.name not in table:
            raise PlantedError(f"{self.owner} has no {self.name} any more to plant a bug in")
        held, planted = table[self.name], self.planted
        if not hasattr(held, "__code__"):
            raise PlantedError(f"{self.name} is compiled: set ATOLL_INTERPRETED=1")

        def patched(*arguments: Any, **options: Any) -> Any:
            return planted(held, *arguments, **options)

        setattr(self.owner, self.name, patched)
        try:
            yield
        finally:
            setattr(self.owner, self.name, held)
