"""Errors that the operator has to fix: a request or a setting that cannot be carried out."""

from __future__ import annotations

from pathlib import Path


class OperatorError(Exception):
    """The message says in one line what the operator must change.

    The program has changed nothing.
    """


def explain(error: Exception) -> str | None:
    """Return in one line what the operator can fix, or None if the error is a bug in Atoll."""
    if isinstance(error, OperatorError):
        return str(error)
    from atoll.world import DiskError  # imported here because most commands never need it

    if isinstance(error, DiskError):
        return f"cannot {error}"
    if isinstance(error, OSError) and error.filename is not None:
        return f"{error.filename}: {error.strerror}"
    return None


class NotRunningError(OperatorError):
    """A command needs a running cloud, and the data folder has none."""

    def __init__(self, data: Path) -> None:
        super().__init__(f"{self.describe(data)}; start one with: atoll up")

    @staticmethod
    def describe(data: Path) -> str:
        """Return the statement without the remedy."""
        return f"no cloud is running in {data.absolute()}"


class ConfigError(OperatorError):
    """A setting cannot be used.

    Attributes:
        where: the file or flag that holds the setting.
        setting: its name as "section.name", or the section's.
    """

    def __init__(self, where: str, setting: str, reason: str) -> None:
        self.where = where
        self.setting = setting
        shown = setting if setting.isprintable() and setting else repr(setting)
        super().__init__(f"{where}: {shown}: {reason}")


class RefusedError(OperatorError):
    """A role's configuration contradicts the cluster, so the role refuses to serve.

    When a role's ``main`` raises it, the process ends with `atoll.roles.EXIT_REFUSED`, and the
    supervisor does not start it again. The message must say which value differs, and where it is
    set.
    """
