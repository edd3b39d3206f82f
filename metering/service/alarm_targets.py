"""Decides which URLs an alarm may call, without I/O."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from atoll.failures import InvalidError

TRUST: Final = "trust+"
ACTIONS_MAX: Final = 10
URL_LENGTH_MAX: Final = 2048
_ANY_NODE: Final = re.compile(r"https?://([\w.-]+|\[[\w:.]+\]):\d+/orchestration", re.ASCII)
_SIGNED: Final = re.compile(r"/v1/signals/[\w-]+/[0-9a-f]+", re.ASCII)
_UNSIGNED: Final = re.compile(
    r"/v1(/[\w-]+)?/stacks/\w[\w.-]*/[\w-]+/resources/\w[\w.-]*/signal", re.ASCII
)


@dataclass(frozen=True, slots=True)
class Targets:
    """What alarms may call.

    Attributes:
        hosts: the hosts that the operator allows.
        orchestration_url: the base of the cloud's own signal URLs; empty if there are none.
        has_moving_url: whether they may also name another node, even one that no longer runs.
    """

    hosts: Sequence[str] = ()
    orchestration_url: str = ""
    has_moving_url: bool = False

    def signal_path(self, url: str) -> str:
        """Return the path of one of the cloud's own signal URLs, or else an empty string."""
        plain, base = url.removeprefix(TRUST), self.orchestration_url
        node = _ANY_NODE.match(plain) if base and self.has_moving_url else None
        if node and node[1].strip("[]").lower() not in self.hosts:  # that may be another cloud
            base = node[0]
        if not base or not plain.startswith(base):
            return ""
        path = plain.removeprefix(base)
        is_signal = _SIGNED.fullmatch(path) or (url != plain and _UNSIGNED.fullmatch(path))
        return path if is_signal else ""

    def needs_token(self, url: str) -> bool:
        """Return whether a call carries a token of the user who added the action."""
        return url.startswith(TRUST) and not _SIGNED.fullmatch(self.signal_path(url))

    def allows(self, url: str) -> bool:
        """Return whether a URL is a signal URL, or HTTP or HTTPS to an allowed host."""
        if self.signal_path(url):
            return True
        if not (url.isascii() and url.isprintable()) or " " in url:
            return False  # not valid in a request line
        try:
            parts = urlsplit(url.removeprefix(TRUST))
            is_plain = parts.scheme in ("http", "https") and parts.username is None
            return is_plain and parts.port != 0 and parts.hostname in self.hosts
        except ValueError:
            return False

    def check(self, urls: Sequence[str]) -> list[str]:
        """Validate the actions of one state, and return them without duplicates.

        Raises:
            InvalidError: there are too many, or one is not allowed.
        """
        unique = list(dict.fromkeys(url.removesuffix("//") if is_log(url) else url for url in urls))
        if len(unique) > ACTIONS_MAX:
            raise InvalidError(f"An alarm has at most {ACTIONS_MAX} actions for each state.")
        for url in unique:
            if len(url) > URL_LENGTH_MAX or not (is_log(url) or self.allows(url)):
                raise InvalidError(
                    f"Unsupported action {url[:100]!r}: use log:, the signal URL of a stack's "
                    "resource, or http or https to a host in metering.alarm_hosts "
                    f"({', '.join(self.hosts) or 'none'})."
                )
        return unique


def is_log(url: str) -> bool:
    """Return whether an action only writes to the cloud's log."""
    return url.lower().startswith(("log:", "test:"))
