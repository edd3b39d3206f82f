"""What mypyc does at run time and mypy does not tell of: each rule here was an error once."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from functools import cache

import pytest

from atoll.compiled import MODULES, source_of
from tests.project.source_tree import ROOT, Source, sources

pytestmark = pytest.mark.smoke

OPEN_BASES = {"NamedTuple", "Protocol", "Enum", "IntEnum", "StrEnum", "TypedDict"}
"""Kinds of classes that stay Python's own, and so may have any heirs."""
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
NAMES = {source_of(module).relative_to(ROOT).as_posix(): module for module in MODULES}


def classes(source: Source) -> Iterator[ast.ClassDef]:
    for node in source.nodes:
        if isinstance(node, ast.ClassDef):
            yield node


def bases(node: ast.ClassDef) -> set[str]:
    return {base.id for base in node.bases if isinstance(base, ast.Name)}


@cache
def closed_classes() -> set[tuple[str, str]]:
    """Return the classes that are compiled: their modules, and their names."""
    return {
        (NAMES[source.name], node.name)
        for source in sources("atoll", "storage")
        if source.name in NAMES
        for node in classes(source)
        if not bases(node) & OPEN_BASES
    }


def known_classes(source: Source) -> dict[str, tuple[str, str]]:
    """Return the classes that a module may name: by its own name for each, module and name."""
    module = source.name.removesuffix(".py").replace("/", ".")
    known = {node.name: (module, node.name) for node in classes(source)}
    for node in source.nodes:
        if isinstance(node, ast.ImportFrom) and node.module:
            known |= {name.asname or name.name: (node.module, name.name) for name in node.names}
    return known


def own_nodes(function: ast.AST) -> Iterator[ast.AST]:
    """Walk what a function does itself, in order, and not what those within it do."""
    for node in ast.iter_child_nodes(function):
        if not isinstance(node, FUNCTIONS):
            yield node
            yield from own_nodes(node)


def test_what_is_compiled_is_there() -> None:
    assert [module for module in MODULES if not source_of(module).exists()] == []


def test_no_interpreted_class_has_a_compiled_base() -> None:
    assert closed_classes()
    wrong = []
    for source in sources("atoll", "storage"):
        if source.name in NAMES:
            continue
        known = known_classes(source)
        wrong += [
            f"{source.name}: {node.name}({base})"
            for node in classes(source)
            for base in bases(node)
            if known.get(base) in closed_classes()
        ]
    assert wrong == []


def test_a_compiled_error_has_a_name_of_its_own() -> None:
    """A name takes its type from the first handler: the next one's error would be a TypeError."""
    wrong = []
    for source in sources("atoll", "storage"):
        known = known_classes(source) if source.name in NAMES else {}
        for function in source.nodes if known else ():
            types: dict[str, str] = {}
            for node in own_nodes(function) if isinstance(function, FUNCTIONS) else ():
                if isinstance(node, ast.ExceptHandler) and node.name and node.type:
                    caught = ast.unparse(node.type)
                    first = types.setdefault(node.name, caught)
                    if caught != first and known.get(first) in closed_classes():
                        wrong.append(f"{source.name}:{node.lineno}: {node.name} is a {first}")
    assert wrong == []


def test_walks_of_an_index_are_not_generator_expressions() -> None:
    """Compiled, such an expression is a list: a walk that should stop early reads everything."""
    assert not [
        f"{source.name}:{node.lineno}"
        for source in sources("storage")
        if source.name in NAMES and source.name.startswith("storage/model/")
        for node in source.nodes
        if isinstance(node, ast.Assign | ast.Return) and isinstance(node.value, ast.GeneratorExp)
    ]
