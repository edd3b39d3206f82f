"""Decides which files of a commit a part of `make test-long` depends on. It errs towards too many.

A part depends on every file, except on these:

- the changelog, and the results themselves
- the manual, unless one of the part's modules has a string that may name a page
- modules of tests/ and benchmarks/ that it reaches neither by an import nor by a name in a string
"""

import ast
import hashlib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from functools import cached_property
from pathlib import PurePosixPath
from typing import NamedTuple

RESULTS = "tests/long_results.json"
NEVER = ("CHANGELOG.md", RESULTS)
READ_EVERYTHING = ("tests/project/", "tests/hosts/")
"""These tests scan or copy the whole checkout."""
_MODULE = re.compile(r"\b(?:tests|benchmarks)(?:[./]\w+)+|^benchmarks(?=\.$)", re.MULTILINE)
"""Finds the name or path of a module, and the prefix with which the suites are imported."""
_FILE_NAME = re.compile(r"\w+\.py\b")
_PAGE = re.compile(r"\.md\b|\bdocs\b")
_VARIABLE = re.compile(r'environ\.get\(\s*"(?!(?:PATH|HOME|SANDBOX)")(\w+)"')
"""Finds the environment variables that select or size tests, such as FIRST_SEED."""
_COMMON_VARIABLES = ("ATOLL_INTERPRETED", "PYTEST_ADDOPTS")
"""These affect every part, although no test reads them."""


class _Uses(NamedTuple):
    """What one module refers to."""

    modules: set[str]
    variables: set[str]
    has_pages: bool


class Inputs:
    """The files of one commit of the repository in the working directory."""

    def __init__(self, commit: str) -> None:
        listing = subprocess.check_output(["git", "ls-tree", "-rz", commit], text=True)
        entries = (line.split("\t", 1) for line in listing.split("\0") if line)
        self._entries = {path: entry for entry, path in entries if path not in NEVER}
        self._pages = {path for path in self._entries if re.match(r"docs/|[^/]*\.md$", path)}
        self._modules = set(filter(self._is_test_module, self._entries))
        self._uses: dict[str, _Uses] = {}
        answer = subprocess.check_output(["git", "rev-parse", "--is-shallow-repository"], text=True)
        self._is_shallow = answer.strip() == "true"

    def digest(self, part: str) -> str:
        """Return a digest of a part's files, and of how this process would run it."""
        paths, variables = self.of(part)
        state = (
            sorted((path, self._entries[path]) for path in paths),
            sorted((name, os.environ.get(name)) for name in variables.union(_COMMON_VARIABLES)),
            sys.version_info[:2],
            os.geteuid() == 0,  # other users skip tests
            self._is_shallow,  # such a clone skips the tests of released versions
        )
        return hashlib.sha256(repr(state).encode()).hexdigest()[:16]

    def of(self, part: str) -> tuple[set[str], set[str]]:
        """Return the files and the environment variables that a test file depends on."""
        reached, pending = set(), {part, "conftest.py"} & self._entries.keys()
        while pending:
            path = pending.pop()
            reached.add(path)
            if path not in self._uses:
                self._uses[path] = self._read(path)
            pending |= self._uses[path].modules - reached
        uses = [self._uses[path] for path in reached]
        unused = self._modules - reached
        if not any(use.has_pages for use in uses):
            unused |= self._pages
        paths = self._entries.keys() - (() if part.startswith(READ_EVERYTHING) else unused)
        return paths, {name for use in uses for name in use.variables}

    def _is_test_module(self, path: str) -> bool:
        """Tell modules from programs in folders of data, which tests may use as a whole."""
        is_in_package = f"{PurePosixPath(path).parent}/__init__.py" in self._entries
        return path.endswith(".py") and (
            path.startswith("benchmarks/") or (path.startswith("tests/") and is_in_package)
        )

    @cached_property
    def _modules_by_name(self) -> dict[str, set[str]]:
        """The modules that a name can mean. A package stands for all of its modules but tests."""
        modules: dict[str, set[str]] = {}
        for path in map(PurePosixPath, self._modules):
            packages = () if path.name.startswith("test_") else path.parents
            for name in (path.name, path.with_suffix(""), *packages):
                modules.setdefault(str(name), set()).add(str(path))
        return modules

    def _read(self, path: str) -> _Uses:
        source = subprocess.check_output(
            ["git", "cat-file", "blob", self._entries[path].split()[2]]
        )
        folders = PurePosixPath(path).parents
        try:
            tree = ast.parse(source)
        except SyntaxError:  # pytest reports it
            return _Uses(self._modules, set(), True)
        strings = "\n".join(_strings(tree))
        names = set(_FILE_NAME.findall(strings)) - {"__init__.py", "conftest.py"}
        implied = {f"{at}/{name}" for at in folders for name in ("__init__.py", "conftest.py")}
        for name in (*_MODULE.findall(strings), *_imports(tree, folders[0].parts)):
            target = PurePosixPath(name.replace(".", "/"))
            names.add(str(target))
            for parent in target.parents:  # the last word may be an attribute, or "py"
                implied |= {f"{parent}.py", f"{parent}/__init__.py"}
        modules = {module for name in names for module in self._modules_by_name.get(name, ())}
        variables = set(_VARIABLE.findall(source.decode()))
        return _Uses(modules | (implied & self._modules), variables, bool(_PAGE.search(strings)))


def _imports(tree: ast.AST, package: tuple[str, ...]) -> Iterator[str]:
    """Yield the full name of everything that a module of this package imports."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) + 1 - node.level] if node.level else ()
            module = (*base, *filter(None, [node.module]))
            yield from (".".join((*module, alias.name)) for alias in node.names)


def _strings(tree: ast.AST) -> Iterator[str]:
    """Yield a module's strings, except for docstrings."""
    docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    for node in ast.walk(tree):
        if (
            isinstance(node, ast.Constant)
            and isinstance(node.value, str)
            and node not in docstrings
        ):
            yield node.value
