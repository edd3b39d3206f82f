"""Checks requests against the access rules of an application credential, without I/O.

Patterns of paths are those of Keystone: `*` or `{name}` is one segment, `**` is any number of them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache

from atoll.patterns import Pattern

PATTERNS_KNOWN_MAX = 256
_WILD = re.compile(r"(\*\*)|(\*|\{[^}]*\})")


def permits(
    rules: Iterable[tuple[str, str, str, str]], service: str, method: str, path: str
) -> bool:
    """Return whether a rule permits a request.

    Args:
        rules: id, type of service, method and pattern of a path.
        service: type of the service that gets the request.
        method: the HTTP method.
        path: from the service's root, without query.
    """
    return any(
        kind == service and verb == method and _matches(_pattern(pattern), path)
        for _, kind, verb, pattern in rules
    )


def _matches(pattern: Pattern, path: str) -> bool:
    """Return whether a path matches; one that is too long to check is not permitted."""
    return len(path.encode(errors="replace")) <= pattern.size_bytes_max and pattern.fullmatch(path)


@lru_cache(maxsize=PATTERNS_KNOWN_MAX)
def _pattern(text: str) -> Pattern:
    parts, end = [], 0
    for match in _WILD.finditer(text):
        parts += [re.escape(text[end : match.start()]), ".*" if match[1] else "[^/]+"]
        end = match.end()
    return Pattern("(?s)" + "".join(parts) + re.escape(text[end:]))
