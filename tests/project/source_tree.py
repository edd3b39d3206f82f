"""The project's own files, as its tests of itself see them."""

import ast
import gc
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LAYERS = (
    "atoll",
    "native",
    "ring",
    "storage",
    "identity",
    "image",
    "net",
    "volume",
    "compute",
    "metering",
    "orchestration",
    "dashboard",
)


@dataclass(frozen=True)
class Source:
    """A Python file.

    Attributes:
        name: path from the root of the project.
        text: its content.
    """

    name: str
    text: str

    @cached_property
    def tree(self) -> ast.Module:
        """The parsed file."""
        return ast.parse(self.text, self.name)

    @cached_property
    def nodes(self) -> tuple[ast.AST, ...]:
        """All that is in it, in the order of `ast.walk`."""
        gc.disable()  # a million nodes that stay: looking for garbage costs as much as parsing
        try:
            return tuple(ast.walk(self.tree))
        finally:
            gc.freeze()
            gc.enable()


def sources(*folders: str) -> Iterator[Source]:
    """Yield the Python files below folders of the root; by default the layers that exist."""
    for folder in folders or LAYERS:
        yield from _sources_below(folder)


@cache
def _sources_below(folder: str) -> tuple[Source, ...]:
    """Return the files of a folder; they are read and parsed once for all tests."""
    return tuple(
        Source(path.relative_to(ROOT).as_posix(), path.read_text(encoding="utf-8"))
        for path in sorted((ROOT / folder).rglob("*.py"))
    )


def imported_modules(source: Source) -> Iterator[tuple[int, str]]:
    """Yield (line, module) of every import, also those inside functions."""
    for node in source.nodes:
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield node.lineno, alias.name
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.lineno, node.module
            for alias in node.names:
                yield node.lineno, f"{node.module}.{alias.name}"
