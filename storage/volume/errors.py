"""What can be wrong with volumes, by who is at fault."""

from __future__ import annotations


class VolumeError(Exception):
    """What was asked for cannot be, and nothing has changed; the message is for who asked."""


class DamagedError(Exception):
    """The disk does not have any more what was written; nothing else is served in its place."""


class FailedError(Exception):
    """The volume takes nothing any more, because the disk failed it or its process is ending."""


class MissingError(VolumeError):
    """There is no such volume or snapshot."""


class ExistsError(VolumeError):
    """The name is taken."""


class InUseError(VolumeError):
    """An attachment or a snapshot stands in the way."""


class NoRoomError(VolumeError):
    """The quota or the devices have no room for it."""


class UnreachableError(Exception):
    """A process or too many devices do not answer. What was asked for may be done or not."""


def error_named(kind: str, reason: str) -> Exception:
    """Return the error that another process told of by the name of its class."""
    known = (*VolumeError.__subclasses__(), DamagedError, FailedError, UnreachableError)
    return next((one for one in known if one.__name__ == kind), VolumeError)(reason)
