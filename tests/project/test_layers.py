"""Imports point down: no layer knows one that stands on it."""

import ast
from pathlib import Path

import pytest

from tests.project.source_tree import LAYERS, ROOT, Source, imported_modules, sources

pytestmark = pytest.mark.smoke

# Layer → the layers it may import. Services reach the store through its front doors or its
# service interface, and each other through theirs.
BELOW = {
    "atoll": (),
    "native": ("atoll",),
    "ring": ("atoll", "native"),
    "storage": ("atoll", "native", "ring"),
    "identity": ("atoll", "storage"),
    "image": ("atoll", "storage", "identity"),
    "net": ("atoll", "storage", "identity"),
    "volume": ("atoll", "storage", "identity", "image"),
    "compute": ("atoll", "storage", "identity", "image", "net", "volume"),
    "metering": ("atoll", "storage", "identity", "image", "net", "volume", "compute"),
    "orchestration": ("atoll", "storage", "identity", "image", "net", "volume", "compute"),
    "dashboard": LAYERS[:-1],
}


# Folder → its rooms, each of which uses only rooms that stand before it.
ROOMS = {
    "storage": (
        "http",
        "settings",
        "metrics",
        "data_folder",
        "model",
        "traffic",
        "device",
        "account",
        "container",
        "object",
        "writer",
        "replica",
        "placement",
        "proxy",
        "duties",
        "rpc",
        "node",
        "auth",
        "ratelimit",
        "replicator",
        "reconstructor",
        "auditor",
        "updater",
        "reaper",
        "sharder",
        "ledger",
        "salvage",
        "fleet",
        "s3",
        "formation",
        "swift",
        "access_review",
        "buckets",
        "importer",
        "sites",
        "minio",
        "services",
        "volume",
        "csi",
        "administration",
        "checklist",
        "preflight",
        "processes",
        "simulation",
    ),
    "storage/proxy": (
        "settings",
        "bodies",
        "manifest",
        "agreement",
        "engine",
        "imports",
        "system_containers",
        "earlier_writes",
        "payloads",
        "garbage",
        "registers",
        "erasure",
        "listings",
        "quotas",
        "multipart",
        "hidden_containers",
        "content",
        "policy_moves",
        "objects",
        "segments",
        "trash",
        "store",
    ),
    "storage/s3": (
        "errors",
        "marks",
        "ids",
        "checksums",
        "parameters",
        "operations",
        "addressing",
        "signing",
        "integrity",
        "names",
        "body",
        "response",
        "request",
        "prefetch",
        "routes",
        "documents",
        "configuration",
        "settings",
        "provision_settings",
        "attributes",
        "policy",
        "access",
        "rate_limits",
        "cors",
        "encryption",
        "services",
        "extensions",
        "listed_references",
        "configured_buckets",
        "events",
        "lifecycle",
        "replication",
        "access_logs",
        "grants",
        "inventory",
        "objects",
        "website",
        "subresources",
        "locations",
        "bucket_defaults",
        "bucket_details",
        "bucket_status",
        "buckets",
        "provisioning",
        "listed_metadata",
        "listing",
        "control",
        "app",
        "iam",
    ),
    "storage/swift": (
        "response",
        "settings",
        "target",
        "accept",
        "metadata",
        "listing",
        "version_names",
        "access",
        "request",
        "base_url",
        "tempauth",
        "temp_urls",
        "rate_limits",
        "name_rules",
        "expiry",
        "changes",
        "conditions",
        "ranges",
        "selection",
        "body",
        "symlinks",
        "report",
        "audit",
        "slow_answer",
        "restored",
        "absence",
        "writes",
        "versions",
        "large_objects",
        "objects",
        "bulk",
        "slo_upload",
        "copies",
        "slo_delete",
        "sync",
        "quotas",
        "accounts",
        "containers",
        "hosts",
        "info",
        "operator",
        "web",
        "guards",
        "app",
    ),
}


def upward(source: Source) -> list[str]:
    """Return "file:line imports x" for each import that points to a higher room of its folder."""
    found = set()
    for folder, rooms in ROOMS.items():
        if not source.name.startswith(f"{folder}/"):
            continue
        own = room_of(source.name.removesuffix(".py"), folder)
        for line, module in imported_modules(source):
            other = room_of(module.replace(".", "/"), folder)
            if own in rooms and other in rooms and rooms.index(other) > rooms.index(own):
                found.add(f"{source.name}:{line} imports {folder}/{other}")
    return sorted(found)


def room_of(path: str, folder: str) -> str:
    """Return the room of a folder in which a path lies, if any."""
    return path.removeprefix(f"{folder}/").partition("/")[0] if path.startswith(folder) else ""


def test_rooms_use_what_stands_below_them() -> None:
    found = [violation for source in sources() for violation in upward(source)]
    assert not found, "\n".join(found)


@pytest.mark.parametrize("folder", ROOMS)
def test_every_room_has_its_place(folder: str) -> None:
    there = {path.stem for path in (ROOT / folder).iterdir() if holds_source(path)}
    assert there == set(ROOMS[folder])


def holds_source(path: Path) -> bool:
    """Tell whether something is a module or a package."""
    return path.name != "__init__.py" and (path.suffix == ".py" or any(path.glob("*.py")))


def violations(source: Source) -> list[str]:
    """Return "file:line imports x" for each import that points up or sideways."""
    layer = source.name.partition("/")[0]
    allowed = {layer, *BELOW[layer]}
    found = {
        f"{source.name}:{line} imports {module.partition('.')[0]}"
        for line, module in imported_modules(source)
        if module.partition(".")[0] in LAYERS and module.partition(".")[0] not in allowed
    }
    return sorted(found)


def test_imports_point_down() -> None:
    found = [violation for source in sources() for violation in violations(source)]
    assert not found, "\n".join(found)


def test_every_package_is_a_layer() -> None:
    packages = {path.parent.name for path in ROOT.glob("*/py.typed")}
    assert packages <= set(LAYERS)


def test_no_relative_imports() -> None:
    found = [
        f"{source.name}:{node.lineno}"
        for source in sources()
        for node in source.nodes
        if isinstance(node, ast.ImportFrom) and node.level
    ]
    assert not found, f"write the whole module name: {found}"


@pytest.mark.parametrize(
    ("name", "text", "wrong"),
    [
        ("atoll/x.py", "import ring", True),
        ("atoll/x.py", "def f():\n    from storage.model import row", True),
        ("ring/x.py", "import atoll.log, native", False),
        ("ring/x.py", "import storage.proxy", True),
        ("storage/x.py", "from identity import tokens", True),
        ("storage/x.py", "import ringo", False),
    ],
)
def test_the_test_of_layers(name: str, text: str, wrong: bool) -> None:
    assert bool(violations(Source(name, text))) == wrong


@pytest.mark.parametrize(
    ("name", "text", "wrong"),
    [
        ("storage/model/x.py", "from storage.proxy import engine", True),
        ("storage/proxy/engine.py", "import storage.proxy.store", True),
        ("storage/proxy/store.py", "import storage.proxy.engine, storage.model.row", False),
    ],
)
def test_the_test_of_rooms(name: str, text: str, wrong: bool) -> None:
    assert bool(upward(Source(name, text))) == wrong
