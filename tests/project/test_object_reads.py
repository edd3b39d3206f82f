"""Only `storage/proxy/content/` opens the objects of clients, so that every kind has its data."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
ENGINE_READ = re.compile(r"\.get_object\(|(engine|store)\.open\(|\bObjectContent\(")
READERS = {
    "storage/proxy/content/reading.py": "the one place",
    "storage/proxy/content/dynamic.py": "its segments",
    "storage/proxy/store.py": "the engine itself; S3 passes its lookups to `content_of`",
    "storage/importer/survey.py": "compares links and manifests themselves",
    "storage/importer/catalog.py": "a system container",
    "storage/node/decisions.py": "a system container",
    "storage/node/native_reads.py": "the rest of a body; C declines links and dynamic objects",
    "storage/s3/configuration.py": "a system container",
    "storage/s3/iam/store.py": "a system container",
    "storage/volume/hosting/objects.py": "a system container",
}


def modules_with(pattern):
    return {
        path.relative_to(ROOT).as_posix()
        for path in (ROOT / "storage").rglob("*.py")
        if path.parent.name != "simulation" and re.search(pattern, path.read_text())
    }


def test_objects_are_opened_in_one_place():
    assert modules_with(ENGINE_READ) == set(READERS), "use storage.proxy.content.reading"


def test_only_copies_that_keep_references_read_objects_verbatim():
    expected = {"storage/swift/sync/sending.py", "storage/swift/writes.py"}
    assert modules_with(r"(?<!def )\bverbatim\(") == expected, "use content_of"
