"""Temporary replacements of functions and constants, for planted bugs and scenarios."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from importlib import import_module
from typing import Any

import trio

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


async def replace_constants(values: dict[str, dict[str, int]]) -> None:
    """Replace constants, by module of `storage`, until cancelled."""
    modules = {import_module(f"storage.{name}"): values[name] for name in values}
    with ExitStack() as stack:
        for module, constants in modules.items():
            for constant, value in constants.items():
                stack.callback(setattr, module, constant, getattr(module, constant))
                setattr(module, constant, value)
        await trio.sleep_forever()
