"""Incremental transfer of desired state.

Every change gets the next revision of its service. An agent sends the version up to which it is
complete, and receives the documents that changed after it, one page at a time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, TypeVar

from pydantic_core import to_json

from atoll.agent.epoch import StaleError
from atoll.bus import Body

PAGE_SIZE_BYTES_MAX: Final = 4 * 2**20
"""A page ends with the first revision that exceeds this size."""

T = TypeVar("T")


class Version(NamedTuple):
    """A point in the history of the desired state; later ones compare greater."""

    epoch: int
    revision: int

    def resume_after(self, epoch: int, *, start: int) -> int:
        """Return the revision to continue from in `epoch`: `start` if ours is from another one."""
        return self.revision if self.epoch == epoch else start

    def check_replaces(self, applied: Version) -> None:
        """Raise `StaleError` if this version is older than the one that has been applied."""
        if self < applied:
            raise StaleError(
                f"revision {self.revision} of epoch {self.epoch} is older than what is there: "
                f"{applied.revision} of {applied.epoch}"
            )


class Page(NamedTuple):
    """The documents of one response, and the revision up to which they are complete."""

    documents: list[Body]
    revision: int
    has_more: bool


def fill_page(
    changes: Iterable[tuple[int, T]], render: Callable[[T], Body], *, since: int, latest: int
) -> Page:
    """Render changes until the page is full. Changes of one revision stay on one page.

    Args:
        changes: (revision, change) pairs after `since`, oldest first.
        render: builds the document; called only for changes that fit.
        since: the revision up to which the agent is complete.
        latest: the revision up to which `changes` is complete.
    """
    documents: list[Body] = []
    size_bytes, reached = 0, since
    for revision, change in changes:
        if size_bytes > PAGE_SIZE_BYTES_MAX and revision > reached:
            return Page(documents, reached, has_more=True)
        documents.append(render(change))
        size_bytes, reached = size_bytes + len(to_json(documents[-1])), revision
    return Page(documents, latest, has_more=False)
