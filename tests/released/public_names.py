"""Lists the Python names that a version offers to services and plug-ins.

Run it with a released version's Python to write that version's list:

    cd tests/released; ../../build/df910c93/.venv/bin/python public_names.py > df910c93/names.txt
"""

import ast
import dis
import inspect
import pkgutil
from collections.abc import Iterator
from importlib import import_module
from types import ModuleType

MODULES = """
    atoll.web atoll.sql atoll.saga atoll.failures atoll.listing atoll.usage
    identity.service.identity
    compute.driver.interface compute.driver.choosing compute.driver.adapted.hypervisor
    compute.wanted compute.streams net.plugins net.wanted net.naming net.agent.shape
    orchestration.resources.kind orchestration.resources.properties metering.sources
    dashboard.extensions dashboard.visit dashboard.telling
"""
"""With the modules directly below those that are packages."""
PACKAGES = {name.partition(".")[0] for name in MODULES.split()}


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
    for module in map(import_module, MODULES.split()):
        yield module
        for child in pkgutil.iter_modules(getattr(module, "__path__", ())):
            if not child.ispkg and child.name != "__main__":
                yield import_module(f"{module.__name__}.{child.name}")


def lines() -> Iterator[str]:
    """Yield "module name member..." for each public name."""
    for module in _modules():
        for name in sorted({*_defined(module)} & vars(module).keys() - {"log"}):
            if not name.startswith("_"):
                value = getattr(module, name)
                own = members(value) if inspect.isclass(value) else ()
                yield " ".join((module.__name__, name, *sorted(own)))


if __name__ == "__main__":
    print(*lines(), sep="\n")  # noqa: T201
