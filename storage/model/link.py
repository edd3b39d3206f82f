"""Symbolic links: objects without bytes that refer to another object, and how to follow them.

After OpenStack Swift (`swift.common.middleware.symlink`). A dynamic link leads to whatever object
has the target's name. A static link leads only to an object with that name and ETag. This module is
pure: its callers look up the targets, and check who may read them.
"""

from __future__ import annotations

from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from storage.model.object import ObjectRecord

LINKS_MAX: Final = 2
"""How many links may follow each other; Swift's default."""

TARGET: Final = "x-symlink-target"
"""In system metadata of a link: container and object, percent-encoded."""
TARGET_ACCOUNT: Final = "x-symlink-target-account"
"""The target's account, percent-encoded; only set if it is not the link's own account."""
TARGET_ETAG: Final = "x-symlink-target-etag"
"""In a static link: the ETag that the target must have."""
TARGET_SIZE: Final = "x-symlink-target-bytes"
"""In a static link: the size of the target when the link was made."""
TARGET_SLO_ETAG: Final = "x-symlink-target-slo-etag"
"""In a static link to a static large object: the ETag that is computed from its segments."""
FACTS: Final = (TARGET, TARGET_ACCOUNT, TARGET_ETAG, TARGET_SIZE, TARGET_SLO_ETAG)

STATIC_LARGE: Final = "x-static-large-object"
"""In system metadata of a static large object: the MD5 of its manifest, in the form that clients
see. Static links use it as the target's ETag."""
OBJECT_MANIFEST: Final = "x-object-manifest"
"""In system metadata of a dynamic large object: the container and prefix of its segments."""


class LinkError(Exception):
    """A link leads nowhere. The fault lies with whoever made it or changed its target."""


class Link(NamedTuple):
    """The target of a link."""

    account: str
    container: str
    name: str

    @property
    def path(self) -> bytes:
        """The target's path in Swift's API."""
        return quote(f"/v1/{self.account}/{self.container}/{self.name}").encode("ascii")


def is_link(record: ObjectRecord) -> bool:
    """Tell whether an object is a link."""
    return TARGET in record.system


def is_static(record: ObjectRecord) -> bool:
    """Tell whether an object is a static large object."""
    return STATIC_LARGE in record.system and record.manifest_size_bytes > 0


def is_dynamic(record: ObjectRecord) -> bool:
    """Tell whether an object is a dynamic large object."""
    return OBJECT_MANIFEST in record.system and not is_static(record)


def is_own_segment(record: ObjectRecord) -> bool:
    """Tell whether a dynamic large object's name has the prefix of its segments."""
    path = f"{record.container}/{record.name}"
    return is_dynamic(record) and path.startswith(unquote(record.system[OBJECT_MANIFEST]))


def link_of(record: ObjectRecord) -> Link:
    """Return the target of a link."""
    container, _, name = unquote(record.system[TARGET]).partition("/")
    return Link(unquote(record.system.get(TARGET_ACCOUNT, "")) or record.account, container, name)


class Chain:
    """Follows a chain of links. The caller passes in each record on the way.

    Args:
        etag: the ETag that the first object must have, if any. If the first record is a dynamic
            link, its own ETag is compared, as if it were an ordinary object.
    """

    def __init__(self, etag: str = "") -> None:
        self._etag = etag
        self._links = 0

    def next(self, record: ObjectRecord) -> Link | None:
        """Return the target of a record; None if the record is the object that was looked for.

        Raises:
            LinkError: the record's ETag is not the one that the previous link names, or too many
                links follow each other.
        """
        etag = record.system.get(TARGET_ETAG, "")
        if not is_link(record) or (self._etag and not self._links and not etag):
            found = record.system.get(STATIC_LARGE, record.etag)
            if self._etag and self._etag != found:
                text = f"Object Etag '{found}' does not match X-Symlink-Target-Etag header "
                raise LinkError(f"{text}'{self._etag}'")
            return None
        if self._etag and self._etag != (etag or record.etag):
            raise LinkError("X-Symlink-Target-Etag headers do not match")
        if self._links >= LINKS_MAX:
            text = f"Too many levels of symbolic links, maximum allowed is {LINKS_MAX}"
            raise LinkError(text)
        self._links += 1
        self._etag = etag
        return link_of(record)
