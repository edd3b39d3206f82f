"""`make check` selects the tests of what changed, because test folders mirror the packages."""

import pytest

from tests.project.source_tree import LAYERS, ROOT
from tools.check import importers_of, select


@pytest.mark.parametrize(
    ("changed", "tests"),
    [
        (["README.md", "docs/index.md"], []),
        (["compute"], ["compute"]),
        (["net/removed.py", "tests/net/conftest.py"], ["net"]),
        (["atoll/http/removed.py"], ["atoll/http", "services"]),
        (["storage/s3/objects/removed.py"], ["storage/s3"]),
        (["storage/s3/removed.py", "storage/removed.py"], ["storage"]),
        (["tests/ring/test_deleted.py", "tests/project/test_tiers.py"], []),
    ],
)
def test_the_folders_of_what_changed_are_selected(changed, tests):
    assert select(changed) == sorted(f"tests/{name}" for name in (*tests, "project"))


def test_files_that_import_a_changed_module_are_selected():
    assert "tests/storage/container/test_rows.py" in select(["storage/device/memory_index.py"])


def test_a_module_that_is_imported_from_its_package_counts():
    importer = "tests/project/test_tiers.py"
    assert importer in importers_of(["tests/cost_record.py"])
    assert importer not in importers_of(["tests/cost.py"])


@pytest.mark.parametrize("layer", LAYERS)
def test_test_folders_are_named_after_packages(layer):
    folders = {path.parent.name for path in (ROOT / "tests" / layer).glob("*/test_*.py")}
    assert {name for name in folders if not (ROOT / layer / name).is_dir()} == set()
