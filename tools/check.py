"""Runs the quick tests of the changed packages; `make check` calls it.

tools/check.py                  what differs from the branch main, or else the last commit
tools/check.py compute net      these packages, or folders such as storage/s3
tools/check.py all              every package
"""

import ast
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePath

ROOT = Path(__file__).parents[1]
ALWAYS = "tests/project"
SERVICES = "tests/services"
"""Tests of what all services have in common, which they get from `atoll`."""


def git(*arguments: str) -> list[str]:
    """Return the lines that a git command prints; none if it fails."""
    done = subprocess.run(
        ["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=False
    )
    return done.stdout.splitlines() if done.returncode == 0 else []


def changed_files() -> list[str]:
    """Return the files that differ from main; without any, those of the last commit."""
    (base,) = git("merge-base", "HEAD", "main") or ["HEAD"]
    changed = git("diff", "--name-only", base) + git("ls-files", "--others", "--exclude-standard")
    return changed or git("diff", "--name-only", "HEAD~")


def mirror_of(path: str) -> list[str]:
    """Return the test folder that has the name of a path's subpackage, or else of its package."""
    parts = PurePath(path).parts
    if parts == ("all",):
        return ["tests"]
    if parts[0] != "tests":
        folders = ("/".join(("tests", *parts[:depth])) for depth in (2, 1))
        return [folder for folder in folders if (ROOT / folder).is_dir()][:1]
    is_test = parts[-1].startswith("test_") or (ROOT / path).is_dir()
    tests = path if is_test else "/".join(parts[:-1])  # a helper serves its folder
    return [tests] if (ROOT / tests).exists() else []


def imported_names(source: str) -> Iterator[str]:
    """Yield the dotted names that a file imports; each may be a module."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def importers_of(paths: Iterable[str]) -> Iterator[str]:
    """Yield the test files that import one of these modules."""
    stems = [path[:-3].removesuffix("/__init__") for path in paths if path.endswith(".py")]
    modules = {stem.replace("/", ".") for stem in stems}
    halves = [module.rpartition(".")[::2] for module in modules]
    for file in (ROOT / "tests").rglob("test_*.py"):
        text = file.read_text(encoding="utf-8")
        is_worth_parsing = any(package in text and name in text for package, name in halves)
        if is_worth_parsing and not modules.isdisjoint(imported_names(text)):
            yield str(file.relative_to(ROOT))


def select(paths: list[str]) -> list[str]:
    """Return the tests that cover these paths, none of them twice."""
    mirrors = [test for path in paths for test in mirror_of(path)]
    if any(PurePath(path).parts[0] == "atoll" for path in paths):
        mirrors.append(SERVICES)
    tests = set(map(PurePath, (ALWAYS, *mirrors, *importers_of(paths))))
    return sorted(str(test) for test in tests if tests.isdisjoint(test.parents))


def main(packages: list[str]) -> None:
    """Replace this process with pytest."""
    if unknown := [package for package in packages if not mirror_of(package)]:
        sys.exit(f"check: no tests for {', '.join(unknown)}; name a package, such as compute")
    tests = select(packages or changed_files())
    print("check:", *tests, flush=True)
    os.chdir(ROOT)
    options = ("-q", "--quick", f"--workers={len(os.sched_getaffinity(0))}")
    os.execv(sys.executable, [sys.executable, "-m", "pytest", *options, *tests])  # noqa: S606


if __name__ == "__main__":
    main(sys.argv[1:])
