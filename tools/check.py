"""Runs the quick tests of the changed packages; `make check` calls it.

tools/check.py                  what differs from the branch main, or else the last commit
tools/check.py compute net      these packages, or folders such as storage/s3
tools/check.py all              every package
"""

import os
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path, PurePath

ROOT = Path(__file__).parents[1]
ALWAYS = "tests/project"
FOLDERS = {
    "all": ("tests",),
    "atoll": ("tests/atoll", "tests/services"),
}
"""Packages whose tests are not simply in `tests/<package>`."""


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


def tests_of(path: str) -> tuple[str, ...]:
    """Return the test folders that cover a package, a folder or a file."""
    parts = PurePath(path).parts
    if parts[0] == "tests":
        is_test = parts[-1].startswith("test_") or (ROOT / path).is_dir()
        candidates = (path,) if is_test else ("/".join(parts[:-1][:2]),)
    elif parts[0] == "storage" and parts[1:] and (ROOT / "tests/storage" / parts[1]).is_dir():
        candidates = (f"tests/storage/{parts[1]}",)  # the whole store takes too long
    else:
        candidates = FOLDERS.get(parts[0], (f"tests/{parts[0]}",))
    return tuple(candidate for candidate in candidates if (ROOT / candidate).exists())


def select(paths: Iterable[str]) -> list[str]:
    """Return the tests that cover these paths, none of them twice."""
    tests = {PurePath(test) for path in paths for test in tests_of(path)} | {PurePath(ALWAYS)}
    return sorted(str(test) for test in tests if tests.isdisjoint(test.parents))


def main(packages: list[str]) -> None:
    """Replace this process with pytest."""
    if unknown := [package for package in packages if not tests_of(package)]:
        sys.exit(f"check: no tests for {', '.join(unknown)}; name a package, such as compute")
    tests = select(packages or changed_files())
    print("check:", *tests, flush=True)
    os.chdir(ROOT)
    options = ("-q", "--quick", "-n", "auto", "--dist", "loadfile")
    os.execv(sys.executable, [sys.executable, "-m", "pytest", *options, *tests])  # noqa: S606


if __name__ == "__main__":
    main(sys.argv[1:])
