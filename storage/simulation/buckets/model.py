"""What clients know about a bucket from the answers to their requests."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from math import inf
from typing import Any, NamedTuple

from storage.simulation.buckets.history import History, Write

OBJECT, PART, DOCUMENT = "object", "part", "document"


class Need(NamedTuple):
    """A record of a bucket, or of its hidden containers, in terms that a client knows.

    Attributes:
        name: the object's key, the part's upload id, or the document's kind.
        etag: empty if any will do.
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

    @property
    def has_parts(self) -> bool:
        """Whether it is a multipart object, whose bytes count in the rows of its parts."""
        return any(need.kind == PART for need in self.needs)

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
        fixed_documents: the kinds of those that are stored once, and never replaced or deleted.
        parts: the size of each part, for as long as it may count apart from an object.
        listed_until: by key, the last time at which any device had a listing row of an object.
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
    fixed_documents: list[str] = field(default_factory=list)
    parts: list[History[int]] = field(default_factory=list)
    listed_until: dict[str, float] = field(default_factory=dict)

    def needs(self) -> Iterator[Need]:
        """Yield the records that must exist now."""
        for history in (*self.objects.values(), *self.documents.values()):
            if content := history.certain():
                yield from content.needs
        yield from (Need(DOCUMENT, kind, "") for kind in self.fixed_documents)

    def may_exceed_quota(self, since: float, refused: Collection[Write[Any]]) -> bool:
        """Return whether a request may not fit beside all that the bucket held since a time.

        A key counts once, so this is only for buckets without versioning. Each attempt to upload a
        part counts, because the store keeps them apart.

        Args:
            refused: the request's writes. An overwrite needs room beside the object it replaces.
        """
        objects = 0
        size_bytes = sum(size or 0 for part in self.parts for size in part.possible(since))
        for (key, _), history in self.objects.items():
            is_listed = self.listed_until.get(key, 0) >= since
            stored = _counted(history, since, refused, is_listed=is_listed)
            added = [write.value for write in history.writes if write in refused and write.value]
            objects += len(added) + (is_listed and bool(stored))
            size_bytes += max((len(content.data) for content in stored), default=0)
            size_bytes += sum(len(content.data) for content in added if not content.has_parts)
        return objects > self.objects_max or size_bytes > self.size_bytes_max

    def exceeds_quota(self) -> bool:
        """Return whether what it certainly holds exceeds a quota."""
        sizes = [
            0 if _may_be_refunded(history, content) else len(content.data)
            for history in self.objects.values()
            if (content := history.certain())
        ]
        return len(sizes) > self.objects_max or sum(sizes) > self.size_bytes_max


def _may_be_refunded(history: History[Content], content: Content) -> bool:
    """Return whether a late completion may have brought back a deleted or replaced object.

    Its parts then count no bytes, which is a known limit of quotas.
    """
    own = [write for write in history.writes if write.value == content]
    is_pending = any(write.acknowledged == inf for write in own)
    began = min(write.started for write in own)
    was_replaced = any(one.value != content and one.acknowledged > began for one in history.writes)
    return content.has_parts and is_pending and was_replaced


def _counted(
    history: History[Content], since: float, refused: Collection[Write[Any]], *, is_listed: bool
) -> list[Content]:
    """Return the contents of a key that may have counted towards a quota since a time."""
    writes = history.candidates(since)
    if is_listed and any(write.value is None and write.acknowledged == inf for write in writes):
        writes = history.writes  # an interrupted deletion can leave the row without its record
    contents = [write.value for write in writes if write.value and write not in refused]
    return [content for content in contents if is_listed or content.has_parts]
