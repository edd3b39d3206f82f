"""Lists the Python names that a version offers to programs, services and plug-ins.

Run it with a release's Python to write names.txt and signatures.txt into that release's folder:

    cd tests/released; ../../build/d155c9b8/.venv/bin/python public_names.py d155c9b8
"""

import ast
import dis
import inspect
import pkgutil
import re
import sys
from collections.abc import Iterator
from enum import Enum
from importlib import import_module
from pathlib import Path
from types import ModuleType

MODULES = """
    atoll.web atoll.sql atoll.saga atoll.failures atoll.listing atoll.usage
    identity.service.identity
    compute.driver.interface compute.driver.choosing compute.driver.adapted.hypervisor
    compute.wanted compute.streams net.plugins net.wanted net.naming net.agent.shape
    orchestration.resources.kind orchestration.resources.properties metering.sources
    dashboard.extensions dashboard.visit dashboard.telling
    ring native atoll.http atoll.agent atoll.aws atoll.client atoll.jobs atoll.oidc
    atoll.booleans atoll.commands atoll.console atoll.control.agents atoll.json_input
    atoll.object_store atoll.patterns atoll.qmp atoll.quotas atoll.registry atoll.restoration
    atoll.times compute.protocol.desired_state compute.protocol.hardware
    net.protocol.host_names net.protocol.networks orchestration.resources.resource_type
"""
"""With the modules directly below those that are packages."""
EXPORTS = "atoll.bus atoll.config atoll.metrics atoll.policy atoll.world"
"""Packages of which only `__all__` is public."""
PACKAGES = {"storage", "image", "volume", *(name.partition(".")[0] for name in MODULES.split())}


def members(kind: type) -> set[str]:
    """Return the public methods and fields that Atoll's classes give a class."""
    names = set()
    for base in kind.__mro__:
        if base.__module__.partition(".")[0] not in PACKAGES:
            continue
        names |= {*vars(base), *inspect.get_annotations(base), *getattr(base, "__members__", ())}
        if inspect.isfunction(initializer := vars(base).get("__init__")):
            instructions = dis.get_instructions(initializer)
            names |= {one.argval for one in instructions if one.opname == "STORE_ATTR"}
    return {name for name in names if not name.startswith("_")}


def _defined(module: ModuleType) -> Iterator[str]:
    """Yield the names that a module defines or exports, without those that it merely imports."""
    yield from getattr(module, "__all__", ())
    for node in ast.parse(inspect.getsource(module) if module.__doc__ else "").body:
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            yield node.name
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = (part for part in ast.walk(node) if isinstance(part, ast.Name))
            yield from (part.id for part in targets if isinstance(part.ctx, ast.Store))


def _modules() -> Iterator[ModuleType]:
    yield from map(import_module, EXPORTS.split())
    for module in map(import_module, MODULES.split()):
        yield module
        for child in pkgutil.iter_modules(getattr(module, "__path__", ())):
            if not child.ispkg and not child.name.startswith("_") and child.name != "build":
                yield import_module(f"{module.__name__}.{child.name}")


def _documented() -> Iterator[tuple[ModuleType, set[str]]]:
    """Yield each module that a page of the manual mentions, and the words in that page's code."""
    root = Path(import_module("atoll").__file__).parents[1]
    for page in (root / "README.md", root / "ARCHITECTURE.md", *root.glob("docs/**/*.md")):
        text = page.read_text()
        code = re.findall(r"```python.*?```|`[\w.]+(?:\([^`]*\))?`", text, re.DOTALL)
        words = set(re.findall(r"\w+", " ".join(code)))
        for path in re.findall(rf"`((?:{'|'.join(PACKAGES)})/[\w/]+)\.py`", text):
            yield import_module(path.replace("/", ".")), words


def offered() -> dict[tuple[str, str], set[str]]:
    """Return (module, name) → members, for each public name."""
    names = {}
    for module, words in (*((module, None) for module in _modules()), *_documented()):
        for name in {*_defined(module)} & vars(module).keys() - {"log"}:
            if not name.startswith("_") and (words is None or name in words):
                value = getattr(module, name)
                own = members(value) if inspect.isclass(value) else set()
                names.setdefault((module.__name__, name), set()).update(own & (words or own))
    return names


def _parameters(value: object) -> list[str] | None:
    """Return a callable's parameters as signatures.txt has them; None if it has no signature."""
    is_class = inspect.isclass(value) and not issubclass(value, Enum)
    if not (is_class or inspect.isfunction(value) or inspect.ismethod(value)):
        return None
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:  # a subclass of a built-in type
        return None
    prefixes = {"POSITIONAL_ONLY": "/", "POSITIONAL_OR_KEYWORD": "", "KEYWORD_ONLY": "*"}
    return [
        prefixes[one.kind.name] + one.name + "=" * (one.default is not one.empty)
        for one in parameters
        if one.kind.name in prefixes
    ]


def write(folder: Path) -> None:
    """Write a line "module name member..." for each name, and "path parameter..." for each call."""
    with (folder / "names.txt").open("w") as names, (folder / "signatures.txt").open("w") as calls:
        for (module, name), own in sorted(offered().items()):
            print(module, name, *sorted(own), file=names)
            value = getattr(import_module(module), name)
            methods = {f"{name}.{member}": getattr(value, member, None) for member in sorted(own)}
            for path, callee in {name: value, **methods}.items():
                if (parameters := _parameters(callee)) is not None:
                    print(f"{module}:{path}", *parameters, file=calls)


if __name__ == "__main__":
    write(Path(sys.argv[1]))
