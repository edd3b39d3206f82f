"""Creates, deletes and enters network namespaces.

A namespace is always entered in a new thread that then exits. A pooled thread would run its next
job in that namespace too.
"""

from __future__ import annotations

import ctypes
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from net.agent.kernel.programs import run
from net.protocol.host_names import HOST

T = TypeVar("T")

FOLDER = Path("/run/netns")
_CLONE_NEWNET = 0x40000000
_LIBC = ctypes.CDLL(None, use_errno=True)


def inside(namespace: str, function: Callable[[], T]) -> T:
    """Call a function in a namespace and return its result. Sockets that it opens stay there.

    Raises:
        FileNotFoundError: the namespace does not exist.
    """

    def there() -> T:
        if namespace != HOST:
            with (FOLDER / namespace).open("rb") as file:
                if _LIBC.setns(file.fileno(), _CLONE_NEWNET):
                    raise OSError(ctypes.get_errno(), f"cannot enter the namespace {namespace}")
        return function()

    return _in_a_thread(there)


def namespaces() -> frozenset[str]:
    """Return the names of all named namespaces, including those of other programs."""
    if not FOLDER.exists():
        return frozenset()
    folder = FOLDER.stat().st_dev
    names = set()
    for path in FOLDER.iterdir():
        with suppress(FileNotFoundError):  # its owner has just removed it
            if path.stat().st_dev != folder:
                names.add(path.name)
    return frozenset(names)


def make_namespace(name: str) -> None:
    """Create a named namespace, which persists until it is deleted."""
    (FOLDER / name).unlink(missing_ok=True)  # a crash may have left the file without its mount
    run("ip", "netns", "add", name)


def remove_namespace(name: str) -> None:
    """Delete a named namespace. The kernel frees it once nothing uses it."""
    run("ip", "netns", "delete", name)


def _in_a_thread(function: Callable[[], T]) -> T:
    results: list[T] = []
    errors: list[BaseException] = []

    def attempt() -> None:
        try:
            results.append(function())
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=attempt, name="inside", daemon=True)
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]
