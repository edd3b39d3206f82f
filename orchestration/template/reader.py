"""Parses a template's YAML or JSON text, tolerating byte order marks and any line ending.

Only `true` and `false` are booleans, and only plain numbers are numbers. `yes`, `022`,
`2021-04-16` and `12:30` stay strings, although YAML 1.1 would convert each. A boolean parameter
or property still accepts `yes`.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final

import yaml
from pydantic_core import to_json

from atoll.failures import InvalidError, TooLargeError
from atoll.json_input import check_json
from orchestration.errors import RequestLimitExceeded, StackValidationFailed
from orchestration.template.limits import DEPTH_MAX, check
from orchestration.template.values import DecimalNumber

SIZE_MAX: Final = 512 * 1024
"""Maximum characters of a template, as in Heat."""
VALUES_MAX: Final = 50_000
"""Maximum values in a template, counting each use of an alias."""

_BOOLEANS: Final = {"true": True, "True": True, "TRUE": True} | dict.fromkeys(
    ("false", "False", "FALSE"), False
)
_NULLS: Final = frozenset(("", "~", "null", "Null", "NULL"))
_INTEGER: Final = re.compile(r"-?(?:0|[1-9][0-9]{0,17})")
_DECIMAL: Final = re.compile(r"-?(?:0|[1-9][0-9]{0,17})\.[0-9]{1,18}(?:[eE][-+]?[0-9]{1,3})?")
_YAML: Final = "tag:yaml.org,2002:"
_KNOWN_TAGS: Final = frozenset(
    _YAML + name for name in ("str", "int", "float", "bool", "null", "timestamp", "map", "seq")
) | {f"{_YAML}value", f"{_YAML}merge"}


def read(text: str, tags: Mapping[str, str]) -> Any:
    """Parse YAML or JSON into JSON values.

    Args:
        tags: YAML tag → function name, such as "Sub" → "Fn::Sub".

    Raises:
        StackValidationFailed: the text has a syntax error; the message has its line.
        RequestLimitExceeded: the text is too large or too deeply nested.
    """
    text = text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")
    if len(text) > SIZE_MAX:
        raise RequestLimitExceeded(
            f"Template exceeds maximum allowed size ({SIZE_MAX} characters): it has {len(text)}."
        )
    if text.lstrip().startswith("{"):
        try:
            check_json(text)
            value = json.loads(text, object_pairs_hook=_unique, parse_float=DecimalNumber)
            to_json(value)  # an escape may be half of a surrogate pair, which cannot be stored
        except StackValidationFailed:
            raise
        except (ValueError, InvalidError, TooLargeError):
            pass  # YAML may also start with a brace; if this is not YAML, its parser names the line
        else:
            return check(value)
    try:
        _check_events(text)
        node = yaml.compose(text, Loader=yaml.CSafeLoader)
        return None if node is None else check(_NodeReader(tags).value(node))
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        where = f" at line {mark.line + 1}, column {mark.column + 1}" if mark else ""
        reason = f"{error.problem}{_hint(text, mark) if mark else ''}"
        if mark is not None and text[mark.index : mark.index + 1] == "\t":
            reason = "a tab cannot indent; use spaces"
        raise StackValidationFailed(f"Error parsing template{where}: {reason}") from error
    except (yaml.YAMLError, UnicodeError) as error:  # such as a character that YAML does not allow
        reason = str(error).partition("\n")[0]
        raise StackValidationFailed(f"Error parsing template: {reason}") from error


def _hint(text: str, mark: Any) -> str:
    """Return the likely cause of a syntax error; the parser may notice it one line late."""
    lines = text.split("\n")[max(mark.line - 1, 0) : mark.line + 1]
    if any("\u00a0" in line for line in lines):
        return "; this line or the one before has a no-break space, which YAML takes for a letter"
    if any(line.startswith("```") for line in lines):
        return "; remove the Markdown code fence"
    if any(line.lstrip().startswith(("//", "/*")) for line in lines):
        return "; a comment starts with #, and JSON has none"
    return ""


def _check_events(text: str) -> None:
    """Check depth and count on the parser's flat events: libyaml's composer recurses in C."""
    depth = count = 0
    for event in yaml.parse(text, Loader=yaml.CSafeLoader):
        depth += isinstance(event, yaml.CollectionStartEvent)
        depth -= isinstance(event, yaml.CollectionEndEvent)
        count += isinstance(event, yaml.NodeEvent)
        if depth > DEPTH_MAX:
            reason = f"values are nested more than {DEPTH_MAX} deep"
            raise _syntax_error(event, reason, RequestLimitExceeded)
        if count > 2 * VALUES_MAX:  # keys are events too
            raise _too_many(event)


def _unique(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) < len(pairs):
        ((twice, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise StackValidationFailed(f"Error parsing template: {twice!r} appears twice.")
    return members


class _NodeReader:
    """Turns YAML's nodes into values."""

    def __init__(self, tags: Mapping[str, str]) -> None:
        self._tags = tags
        self._read: dict[int, tuple[Any, int]] = {}
        self._open: set[int] = set()
        self._count = 0

    def value(self, node: yaml.Node) -> Any:
        """Return the value of a node. One that an alias repeats is read once."""
        if id(node) in self._open:
            raise _syntax_error(node, "a value contains itself")
        if id(node) in self._read:
            value, size = self._read[id(node)]
            self._add(node, size)
            return value
        before = self._count
        self._add(node, 1)
        self._open.add(id(node))
        value = self._tagged(node)
        self._open.discard(id(node))
        self._read[id(node)] = value, self._count - before
        return value

    def _add(self, node: yaml.Node, size: int) -> None:
        self._count += size
        if self._count > VALUES_MAX:
            raise _too_many(node)

    def _tagged(self, node: yaml.Node) -> Any:
        """Return a node's value, wrapped in a function call if it has a tag such as `!Ref`."""
        if node.tag in _KNOWN_TAGS:
            return self._plain(node)
        name = self._tags.get(node.tag.removeprefix("!")) if node.tag.startswith("!") else None
        if name is None:
            raise _syntax_error(node, f"there is no tag {node.tag}")
        value = self._plain(node)
        if name == "Fn::GetAtt" and isinstance(value, str):
            value = value.split(".", 1)
        return {name: value}

    def _plain(self, node: yaml.Node) -> Any:
        if isinstance(node, yaml.MappingNode):
            return self._mapping(node)
        if isinstance(node, yaml.SequenceNode):
            return [self.value(one) for one in node.value]
        is_quoted = isinstance(node, yaml.ScalarNode) and bool(node.style)
        if is_quoted or node.tag == f"{_YAML}str":
            return str(node.value)
        return _scalar(node.value)

    def _mapping(self, node: yaml.MappingNode) -> dict[str, Any]:
        members: dict[str, Any] = {}
        merged: dict[str, Any] = {}
        for key, inner in node.value:
            if not isinstance(key, yaml.ScalarNode):
                raise _syntax_error(key, "a key must be a string")
            value = self.value(inner)
            if key.tag == f"{_YAML}merge":
                for source in value if isinstance(value, list) else [value]:
                    if not isinstance(source, dict):
                        raise _syntax_error(key, "only mappings can be merged")
                    merged |= {name: source[name] for name in source if name not in merged}
            elif key.value in members:
                raise _syntax_error(key, f"{key.value!r} appears twice")
            else:
                members[str(key.value)] = value
        return {**merged, **members}


def _scalar(text: str) -> Any:
    """Convert an unquoted scalar."""
    if text in _BOOLEANS:
        return _BOOLEANS[text]
    if text in _NULLS:
        return None
    if _INTEGER.fullmatch(text):
        return int(text)
    return DecimalNumber(text) if _DECIMAL.fullmatch(text) else text


def _too_many(node: Any) -> StackValidationFailed:
    reason = f"there are more than {VALUES_MAX} values up to here"
    return _syntax_error(node, reason, RequestLimitExceeded)


def _syntax_error(
    node: Any, reason: str, error_class: type[StackValidationFailed] = StackValidationFailed
) -> StackValidationFailed:
    """Return an error that names the line of a node or event."""
    mark = node.start_mark
    where = f"line {mark.line + 1}, column {mark.column + 1}"
    return error_class(f"Error parsing template at {where}: {reason}")
