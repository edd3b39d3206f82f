"""What can be wrong with volumes, by who is at fault."""

from __future__ import annotations


class VolumeError(Exception):
    """What was asked for cannot be, and nothing has changed; the message is for who asked."""


class DamagedError(Exception):
    """No device has any more what was written; nothing else is served in its place."""


class FailedError(Exception):
    """The volume is not open here, or not any more. Whoever opens it next can be asked again."""


class MissingError(VolumeError):
    """There is no such volume or snapshot."""


class ExistsError(VolumeError):
    """The name is taken."""


class InUseError(VolumeError):
    """An attachment or a snapshot stands in the way."""


class NoRoomError(VolumeError):
    """The quota or the devices have no room for it."""


class FullError(NoRoomError):
    """Live data fills the devices, so compaction cannot help. Clients get NoRoomError."""


class EndedError(VolumeError):
    """The attachment has ended, for ever."""


class MissingKeyError(VolumeError):
    """The master key of an encrypted volume is not on this node."""


class UnreachableError(Exception):
    """A process or too many devices do not answer. What was asked for may be done or not."""


class HangingError(UnreachableError):
    """A disk does not answer, but has not failed."""


ERRORS = (VolumeError, DamagedError, FailedError, UnreachableError)
"""All that are no bug."""


def error_named(kind: str, reason: str) -> Exception:
    """Return the error that another process told of by the name of its class."""
    known: tuple[type[Exception], ...] = (*VolumeError.__subclasses__(), HangingError, *ERRORS)
    return next((one for one in known if one.__name__ == kind), VolumeError)(reason)
