"""What clients know about a bucket from the answers to their requests."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from storage.simulation.buckets.history import History

OBJECT, PART, DOCUMENT = "object", "part", "document"


class Need(NamedTuple):
    """A record of a bucket, or of its hidden containers, in terms that a client knows.

    Attributes:
        name: the object's key, the part's upload id, or the document's kind.
    """

    kind: str
    name: str
    etag: str


@dataclass(frozen=True, slots=True)
class Content:
    """The bytes of an object or a document, and the records without which they are lost."""

    data: bytes
    needs: tuple[Need, ...]

    @classmethod
    def plain(cls, name: str, data: bytes, kind: str = OBJECT) -> Content:
        """Return content that has a single record."""
        return cls(data, (Need(kind, name, md5(data)),))

    def __repr__(self) -> str:
        return f"<{len(self.data)} bytes, {md5(self.data)[:8]}>"


def md5(data: bytes) -> str:
    """Return the ETag of plain content."""
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


@dataclass(eq=False)
class Bucket:
    """A bucket name, through all its deletions.

    Only an empty bucket can be deleted, so that does not affect the history of a key.

    Attributes:
        size_bytes_max: its quota of bytes, or its account's.
        objects_max: the same for objects.
        objects: by key and version id, which is empty for the current version.
        documents: by kind.
        parts: the size of each part, for as long as it may count apart from an object.
    """

    account: str
    name: str
    size_bytes_max: float = inf
    objects_max: float = inf
    existence: History[bool] = field(default_factory=History)
    objects: dict[tuple[str, str], History[Content]] = field(
        default_factory=lambda: defaultdict(History)
    )
    documents: dict[str, History[Content]] = field(default_factory=lambda: defaultdict(History))
    parts: list[History[int]] = field(default_factory=list)

    def needs(self) -> Iterator[Need]:
        """Yield the records that must exist now."""
        for history in (*self.objects.values(), *self.documents.values()):
            if content := history.certain():
                yield from content.needs

    def may_exceed_quota(self, since: float) -> bool:
        """Return whether all that it may have held since a time exceeds a quota.

        Running writes count in addition to what they replace, as they do in the store.
        """
        sizes = [
            len(content.data)
            for history in self.objects.values()
            for content in history.possible(since)
            if content
        ]
        parts_bytes = sum(size or 0 for part in self.parts for size in part.possible(since))
        return len(sizes) > self.objects_max or sum(sizes) + parts_bytes > self.size_bytes_max

    def exceeds_quota(self) -> bool:
        """Return whether what it certainly holds exceeds a quota."""
        contents = [history.certain() for history in self.objects.values()]
        sizes = [len(content.data) for content in contents if content]
        return len(sizes) > self.objects_max or sum(sizes) > self.size_bytes_max
