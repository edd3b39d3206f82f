"""Documentation is true: paths and links resolve, and generated pages are fresh."""

import itertools
import re
import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest

from atoll.cli_reference import reference as cli_reference
from atoll.config.reference import reference as config_reference
from atoll.metrics.reference import reference as metrics_reference
from atoll.registry import COMMANDS, SERVICES
from atoll.web.reference import pages
from orchestration.resources.manual import reference as types_reference
from tests.project.source_tree import LAYERS, ROOT, imported_modules, sources

DOCS = ROOT / "docs"
INDEX = DOCS / "index.md"
FOLDERS = {"tutorial", "how-to", "reference", "design", "dev"}
PAGES = sorted([*ROOT.glob("*.md"), *DOCS.rglob("*.md")])
TOP = {*LAYERS, "tests", "benchmarks", "docs", "tools", ".ci"}
QUOTED = re.compile(r"`([\w.-]+(?:/[\w.-]+)*/?)`")
ROOT_FILE = re.compile(r"[A-Z]+\.md|Makefile|LICENSE|\w+\.toml|constraints\.txt")
CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
LINK = re.compile(r'(?:\]\(|<img src=")(?!\w+:)([^)"#\s]*)(?:#([^)\s]*))?[)"]')
DIAGRAM = re.compile(r"^```(mermaid|text)$|\]\([^)]*\.svg\)", re.MULTILINE)

each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


def prose(page: Path) -> str:
    """Return a page without its code blocks."""
    return CODE_BLOCK.sub("", page.read_text(encoding="utf-8"))


def named_paths(page: Path) -> set[str]:
    """Return the quoted names on a page that look like paths of this project."""
    return {
        name
        for name in QUOTED.findall(page.read_text(encoding="utf-8"))
        if name.partition("/")[0] in TOP or ROOT_FILE.fullmatch(name)
    } - {"atoll.toml", "users.toml"}  # the operator's


def links(page: Path) -> list[tuple[Path, str]]:
    """Return the file and the anchor of each local link."""
    return [
        ((page.parent / name).resolve() if name else page, anchor)
        for name, anchor in LINK.findall(prose(page))
    ]


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives to a page's headings."""
    headings = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@each_page
def test_every_named_path_exists(page: Path) -> None:
    missing = [name for name in sorted(named_paths(page)) if not (ROOT / name).exists()]
    assert not missing


@each_page
def test_links_and_anchors_resolve(page: Path) -> None:
    broken = [
        f"{target}#{anchor}"
        for target, anchor in links(page)
        if not target.exists() or (anchor and anchor not in anchors(target))
    ]
    assert not broken


def test_every_page_is_in_the_index() -> None:
    listed = {target for target, _ in links(INDEX)}
    assert not set(DOCS.rglob("*.md")) - listed - {INDEX}, "add it to docs/index.md"


def test_pages_lie_in_the_five_folders() -> None:
    assert {page.relative_to(DOCS).parts[0] for page in DOCS.rglob("*.md")} == {
        *FOLDERS,
        INDEX.name,
    }


def test_the_pages_for_newcomers_begin_with_the_same_step() -> None:
    for page in (ROOT / "README.md", DOCS / "how-to/install.md", *DOCS.glob("tutorial/*.md")):
        lines = CODE_BLOCK.findall(page.read_text(encoding="utf-8"))[0].splitlines()
        commands = [line.partition("#")[0].strip() for line in lines[1:3]]
        assert commands == ["make up", ". .venv/bin/activate"], page


def test_each_design_page_begins_with_its_terms_and_has_a_diagram() -> None:
    for page in (DOCS / "design").glob("*.md"):
        text = page.read_text(encoding="utf-8")
        assert text.partition("\n## ")[2].startswith("Terms\n"), page
        assert DIAGRAM.search(text), page


@pytest.mark.parametrize(
    ("name", "fresh"),
    [
        ("cli.md", cli_reference),
        ("config.md", config_reference),
        ("metrics.md", metrics_reference),
        ("resource-types.md", types_reference),
    ],
)
def test_generated_pages_are_fresh(name: str, fresh) -> None:  # type: ignore[no-untyped-def]
    assert (ROOT / "docs/reference" / name).read_text(encoding="utf-8") == fresh(), (
        "run `make docs`"
    )


def test_the_pages_of_all_operations_are_fresh() -> None:
    folder = ROOT / "docs/reference/api"
    found = {path.name: path.read_text(encoding="utf-8") for path in folder.glob("*")}
    assert found == pages(SERVICES), "run `make docs`"


def test_every_make_target_is_documented() -> None:
    makefile = (ROOT / "Makefile").read_text()
    (phony,) = re.findall(r"^\.PHONY: (.*)$", makefile, re.MULTILINE)
    help_text = makefile.partition("\nhelp:")[2].partition("\n\n")[0]
    for target in set(phony.split()) - {"help"}:
        assert f"make {target}" in help_text


def test_every_dependency_has_a_line() -> None:
    text = (ROOT / "docs/dev/dependencies.md").read_text(encoding="utf-8")
    listed = set(re.findall(r"^\| `([\w.-]+)`", text, re.MULTILINE))
    project = (ROOT / "pyproject.toml").read_text().partition("[tool.pytest")[0]
    needed = set(
        re.findall(r'^    "([\w.-]+)(?:>=[\d.,<]+)?(?:;.*)?",(?:  #.*)?$', project, re.MULTILINE)
    )
    assert needed == listed


def test_every_dependency_is_pinned() -> None:
    pinned = re.findall(r"^([\w.-]+)==\S+$", (ROOT / "constraints.txt").read_text(), re.MULTILINE)
    project = (ROOT / "pyproject.toml").read_text().partition("[tool.pytest")[0]
    needed = set(re.findall(r'^    "([\w.-]+)(?:>=[\d.,<]+)?",(?:  #.*)?$', project, re.MULTILINE))
    assert needed <= set(pinned)


def test_third_party_imports_are_declared() -> None:
    """What the layers import is in the standard library, in the project or declared."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = [one for name, one in project["optional-dependencies"].items() if name != "test"]
    needs = " ".join([*project["dependencies"], *itertools.chain(*extras)])
    declared = {name.replace("-", "_") for name in re.findall(r"(?:^| )([\w.-]+)", needs)}
    known = {*sys.stdlib_module_names, "compression", "backports", *LAYERS, *declared, "setuptools"}
    known |= {"libvirt", "libvirt_qemu"}  # of libvirt-python, which only long tests install
    known |= {"pyVim", "pyVmomi"}  # of pyvmomi, likewise
    known |= {
        module
        for module, packages in packages_distributions().items()
        if not declared.isdisjoint(re.sub("[.-]", "_", package.lower()) for package in packages)
    }
    foreign = {
        f"{source.name}:{line} imports {module}"
        for source in sources()
        for line, module in imported_modules(source)
        if module.partition(".")[0] not in known
    }
    assert not foreign


@pytest.mark.long
@pytest.mark.parametrize("command", [name for name in COMMANDS if name != "ring"])
def test_every_command_has_help(command: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", "from atoll.cli import main; main()", command, "--help"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert "Usage:" in done.stdout
