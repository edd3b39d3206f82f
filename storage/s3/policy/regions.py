"""Resolves aliases of the region in a policy; see `atoll.aws.regions`. No I/O.

The caller chooses the name that a request is signed for, so that name must decide nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from storage.s3.policy.document import Statement
from storage.s3.policy.glob import Glob, parse_glob

_NAME: Final = r"[a-z][a-z0-9*?-]*"
_IN_ARN: Final = re.compile(rf"arn:[^:]*:[^:]*:({_NAME}):")
_IN_ZONE: Final = re.compile(r"([a-z][a-z0-9-]*)[a-z*?]$")


def in_region(statement: Statement, region: str) -> Statement:
    """Return a statement whose ARNs and zones also match under the region's own name."""
    conditions = []
    for condition in statement.conditions:
        place = _IN_ZONE if condition.key == "ec2:availabilityzone" else _IN_ARN
        values = tuple(_with_own_name(condition.values, place, region))
        conditions.append(condition._replace(values=values))
    globs = tuple(_with_own_name(statement.resources.globs, _IN_ARN, region))
    resources = statement.resources._replace(globs=globs)
    return statement._replace(resources=resources, conditions=tuple(conditions))


def _with_own_name(values: Iterable[Any], place: re.Pattern[str], region: str) -> Iterator[Any]:
    for value in values:
        yield value
        if isinstance(value, Glob):
            if (match := place.match(value.text)) and match[1] != region:
                text = value.text[: match.start(1)] + region + value.text[match.end(1) :]
                has_wildcards = "*" in value.tokens or "." in value.tokens
                yield parse_glob(text, has_variables=any(value.keys), has_wildcards=has_wildcards)
        elif isinstance(value, tuple) and value[3:] and re.fullmatch(_NAME, value[3].text):
            yield (*value[:3], parse_glob(region), *value[4:])  # the fields of an ARN
