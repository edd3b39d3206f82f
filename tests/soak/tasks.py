"""Threads that repeat a step. The first failure interrupts the main thread."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from tests.model_checker.model import Violation
from tests.soak.sites import PATIENCE_S


class Tasks:
    """Leaving the context stops the tasks, and raises the first failure."""

    def __init__(self) -> None:
        self._locks: dict[str, threading.Lock] = {}
        self._stopping = threading.Event()
        self._first = threading.Lock()
        self._failure: Exception | None = None

    def __enter__(self) -> "Tasks":
        return self

    def __exit__(self, *_: object) -> None:
        self._first.acquire(blocking=False)  # steps in progress may fail as the nodes end
        self._stopping.set()
        if self._failure:
            raise self._failure from None

    def start(self, name: str, step: Callable[[], None], pause_s: float) -> None:
        self._locks[name] = threading.Lock()
        threading.Thread(target=self._repeat, args=(name, step, pause_s), daemon=True).start()

    @contextmanager
    def paused(self, prefix: str) -> Iterator[None]:
        """Keep the tasks whose names have a prefix between two steps."""
        with ExitStack() as stack:
            for name, lock in self._locks.items():
                if name.startswith(prefix):
                    if not lock.acquire(timeout=PATIENCE_S):
                        raise Violation(f"{name} has made no progress for {PATIENCE_S} s")
                    stack.callback(lock.release)
            yield

    def _repeat(self, name: str, step: Callable[[], None], pause_s: float) -> None:
        try:
            while not self._stopping.wait(pause_s):
                with self._locks[name]:
                    step()
        except Exception as error:
            if self._first.acquire(blocking=False):
                error.add_note(f"in the task {name}")
                self._failure = error
                signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
