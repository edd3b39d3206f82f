"""The audit log, and with it a project's latest events, has changes only."""

import re

from atoll.registry import SERVICES, load

_READS = re.compile(r":(get|list|look|preview|read|search|show|validate)(_|$)")


def test_what_needs_only_the_right_to_read_is_no_change() -> None:
    routes = [route for _, path in SERVICES.values() for route in load(path).routes]
    assert [one.name for one in routes if one.is_audited and _READS.search(one.permission)] == []
