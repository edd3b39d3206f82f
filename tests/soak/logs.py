"""Finds tracebacks and crashes in a node's log. No I/O."""

import json
import re

from tests.model_checker.model import Violation


def check_line(name: str, line: bytes, pulled: str) -> str | None:
    """Return the event of a line; raise Violation for a traceback or a crash.

    Args:
        name: of the log.
        pulled: the folder of the disk that is being replaced, if any.
    """
    event = json.loads(line) if line.startswith(b"{") else {"exception": line.decode()}
    if "exception" in event and not _is_injected(event["exception"], pulled):
        raise Violation(f"{name} has a traceback:\n{event['exception']}")
    is_crash = event.get("event") == "died" and event["reason"] != "ended by SIGKILL"
    if is_crash and not (pulled and event["name"].startswith("disk")):
        raise Violation(f"{name}: {event['name']} {event['reason']}")
    return event.get("event")


def _is_injected(exception: str, pulled: str) -> bool:
    """The disk process ends with the error of its disk."""
    errors = "DiskError|UnreadableError|IndexFailedError|IndexInDoubtError"
    pattern = rf"({errors}): .*({re.escape(pulled)}|Input/output error)"
    return bool(pulled and re.search(pattern, exception.rstrip("+- \n").split("\n")[-1]))
