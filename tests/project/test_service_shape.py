"""All services have the shape that ARCHITECTURE.md describes."""

import ast
import re
from graphlib import CycleError, TopologicalSorter

import pytest

from atoll import registry
from tests.project.source_tree import LAYERS, ROOT, Source, imported_modules, sources

pytestmark = pytest.mark.smoke

SERVICES = ("identity", "image", "volume", "net", "compute", "metering", "orchestration")
PUBLIC = {"facade", "protocol", "errors", "settings", "defaults", "preflight", "bootstrap"}
TOP_MODULES = PUBLIC | {"__init__", "declaration", "model", "cli", "teardown"}
UNTYPED_MAX = 600
UNTYPED = re.compile(r"\b(?:Ref|Json)\b|\bdict\[str, Any\]")


def only_forwards(source):
    """Return whether a module has nothing but a docstring, imports and `__all__`."""
    return all(
        isinstance(node, ast.ImportFrom | ast.Expr) or ast.unparse(node).startswith("__all__ = ")
        for node in source.tree.body
    )


def is_forwarder(source):
    return not source.name.endswith("__init__.py") and only_forwards(source)


@pytest.mark.parametrize("service", SERVICES)
def test_only_the_standard_modules_are_at_the_top(service):
    top = {
        source.name.removesuffix(".py").partition("/")[2]
        for source in sources(service)
        if source.name.count("/") == 1 and not is_forwarder(source)
    }
    allowed = TOP_MODULES | ({"sources"} if service == "metering" else set())
    assert top <= allowed
    assert "declaration" in top
    assert "facade" in top or (ROOT / service / "facade").is_dir()


def test_the_registry_names_declarations():
    modules = [path.partition(":")[0] for _, path in registry.SERVICES.values()]
    others = [name for name in modules if not name.endswith(".declaration")]
    assert [name for name in others if name.partition(".")[0] in SERVICES] == []


def private_imports(source):
    """Return the imports of other services' internals."""
    own = source.name.partition("/")[0]
    return sorted(
        {
            f"{source.name}:{line} imports {'.'.join(parts[:2])}"
            for line, module in imported_modules(source)
            if (parts := module.split("."))[0] in SERVICES
            and parts[0] != own
            and parts[1:]
            and parts[1] not in PUBLIC
        }
    )


@pytest.mark.parametrize("package", [*SERVICES, "dashboard"])
def test_only_public_modules_of_other_services_are_imported(package):
    violations = [line for source in sources(package) for line in private_imports(source)]
    assert not violations, "\n".join(violations)


@pytest.mark.parametrize(
    ("text", "is_private"),
    [
        ("from net.facade import Net", False),
        ("from net import errors", False),
        ("from compute.service import servers", False),
        ("from net import model", True),
        ("def f():\n    from net.service.ports import create", True),
    ],
)
def test_private_imports_are_recognized(text, is_private):
    assert bool(private_imports(Source("compute/x.py", text))) == is_private


@pytest.mark.parametrize("service", SERVICES)
def test_a_facade_exports_no_tables_or_transactions(service):
    """Otherwise it would only be a second path to the internals."""
    imported = {
        module
        for source in sources()
        if not source.name.startswith(f"{service}/")
        for _, module in imported_modules(source)
        if module.startswith(f"{service}.facade.")
    }
    internal = {
        f"{module_name(source)}.{alias.asname or alias.name}"
        for source in sources(service)
        for node in source.nodes
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if re.match(rf"{service}\.(model|service\.transaction)\b", f"{node.module}.{alias.name}")
        and not alias.name.endswith("Row")
    }
    assert not imported & internal


def test_few_values_in_the_service_folders_are_untyped():
    counts = {
        service: sum(
            len(UNTYPED.findall(line))
            for source in sources(f"{service}/service")
            for line in source.text.splitlines()
            if not line.startswith("from ")
        )
        for service in SERVICES
    }
    assert sum(counts.values()) <= UNTYPED_MAX, counts


def test_simulated_drivers_are_not_shipped():
    names = [source.name for source in sources(*SERVICES)]
    assert [name for name in names if "simulated" in name] == []


def module_name(source):
    return source.name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def dependencies(source, modules):
    """Yield the modules that a file imports, including those for type checking only."""
    for node in source.nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                submodule = f"{node.module}.{alias.name}"
                yield submodule if submodule in modules else node.module


@pytest.mark.parametrize("package", LAYERS)
def test_there_is_no_import_cycle(package):
    modules = {module_name(source): source for source in sources(package)}
    graph = {name: set(dependencies(source, modules)) for name, source in modules.items()}
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        pytest.fail(" imports ".join(reversed(error.args[1])))


def test_no_test_edits_the_module_search_path():
    edit = re.compile(r"sys\.path(\.(append|insert|extend)|\s*\+?=|\[.*\]\s*=)")
    names = [source.name for source in sources("tests", "benchmarks") if edit.search(source.text)]
    assert names == []
