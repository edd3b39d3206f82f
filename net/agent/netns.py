"""Work inside of network namespaces.

Whatever enters a namespace does so in a thread of its own, which ends: one that went back to a pool
would do the next job there as well.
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


def inside(namespace: str, work: Callable[[], T]) -> T:
    """Return what work does in a namespace; sockets that it opens stay there.

    Raises:
        FileNotFoundError: there is no such namespace.
    """

    def there() -> T:
        if namespace != HOST:
            with (FOLDER / namespace).open("rb") as file:
                if _LIBC.setns(file.fileno(), _CLONE_NEWNET):
                    raise OSError(ctypes.get_errno(), f"cannot enter the namespace {namespace}")
        return work()

    return _in_a_thread(there)


def namespaces() -> frozenset[str]:
    """Return the names of all namespaces that are there, whoever made them."""
    if not FOLDER.exists():
        return frozenset()
    folder = FOLDER.stat().st_dev
    found = set()
    for path in FOLDER.iterdir():
        with suppress(FileNotFoundError):  # its owner has just removed it
            if path.stat().st_dev != folder:
                found.add(path.name)
    return frozenset(found)


def make_namespace(name: str) -> None:
    """Make a namespace that lasts until it is removed."""
    (FOLDER / name).unlink(missing_ok=True)  # a crash may have left the file without its mount
    run("ip", "netns", "add", name)


def remove_namespace(name: str) -> None:
    """Remove a namespace; the kernel ends it when the last process there has left."""
    run("ip", "netns", "delete", name)


def _in_a_thread(work: Callable[[], T]) -> T:
    results: list[T] = []
    errors: list[BaseException] = []

    def attempt() -> None:
        try:
            results.append(work())
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=attempt, name="inside", daemon=True)
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]
