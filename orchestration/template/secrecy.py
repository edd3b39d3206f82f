"""Masks secret values (see `values.Secret`) in responses, and preserves their marks in storage."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final
from urllib.parse import quote

from pydantic_core import from_json, to_json

from orchestration.errors import RequestLimitExceeded, StackValidationFailed
from orchestration.template.values import Secret, as_text, conceal

HIDDEN: Final = "******"
"""What is shown in place of a secret."""
MESSAGE_LENGTH_MAX: Final = 2000
_SEARCHED_MAX: Final = 128 * 1024
"""Most characters of secrets that a message is searched for; with more, all of it is hidden."""
_FRAGMENT: Final = 8
"""Messages truncate what they quote, so any run of this many characters of a secret is removed."""
_PATH: Final = re.compile(r"(?:^|(?<=: ))[rR]esources\.[\w.-]+(?=: )")
_MARKED: Final = b"secrets1"
"""Prefix of stored data that contains secrets. Other data is plain JSON, which never starts so."""

Path = list[str | int]


def _is_secret(value: Any) -> bool:
    """Return whether a value is secret as a whole, as a mapping with a secret key is."""
    if isinstance(value, dict):
        return any(isinstance(key, Secret) for key in value)
    return isinstance(value, Secret)


def masked(value: Any) -> Any:
    """Return a copy of a value with each secret replaced by `HIDDEN`."""
    if _is_secret(value):
        return HIDDEN
    if isinstance(value, dict):
        return {key: masked(one) for key, one in value.items()}
    return [masked(one) for one in value] if isinstance(value, list) else value


def secrets_in(value: Any, *path: str | int) -> Iterator[tuple[Path, Any]]:
    """Yield the path and the value of each part that `masked` would replace."""
    if _is_secret(value):
        yield list(path), value
    elif isinstance(value, dict | list | tuple):
        for key, part in value.items() if isinstance(value, dict) else enumerate(value):
            if isinstance(part, Secret | dict | list | tuple):
                yield from secrets_in(part, *path, key)


def pack(value: Any) -> bytes:
    """Serialize a value with its marks. The bytes contain the secrets, and must be encrypted."""
    paths = [path for path, _ in secrets_in([value])]
    return _MARKED + to_json([[value], paths]) if paths else to_json(value)


def unpack(data: bytes) -> Any:
    """Deserialize the result of `pack`, with its secrets marked again."""
    if not data.startswith(_MARKED):
        return from_json(data)
    root, paths = from_json(data.removeprefix(_MARKED))
    for *above, key in paths:
        parent = root
        for step in above:
            parent = parent[step]
        parent[key] = conceal(parent[key])
    return root[0]


def _texts(value: Any) -> Iterator[str]:
    """Yield the text of every secret in a value."""
    if isinstance(value, Secret):
        yield as_text(value)
    elif isinstance(value, dict | list | tuple):
        for part in (*value, *value.values()) if isinstance(value, dict) else value:
            yield from _texts(part)


def redact(message: str, *values: Any, names: Iterable[str] = ()) -> str:
    """Remove the secrets that `values` contain from a message.

    This is for text that lost its marks, such as the error message of another service. Public
    `names`, and the names in resources' paths, stay whole: a gap in one would spell out the secret.
    """
    texts = set(_texts(values)) - {""}
    if not texts or not message:
        return message
    if sum(len(one) + _FRAGMENT for one in texts) > _SEARCHED_MAX:
        return "The reason is not shown, because it may contain a hidden value."
    message = message[:MESSAGE_LENGTH_MAX]
    forms = {
        form
        for one in texts
        for form in (one, one.lower(), repr(one)[1:-1], json.dumps(one)[1:-1], quote(one, safe=""))
    } | {" ".join(one.split()) for one in texts}
    is_secret, haystack = [False] * len(message), "\0".join(forms)
    for start in range(len(message) - _FRAGMENT + 1):
        if message[start : start + _FRAGMENT] in haystack:
            is_secret[start : start + _FRAGMENT] = [True] * _FRAGMENT
    for form in forms:
        if 0 < len(form) < _FRAGMENT and form in message:
            for match in re.finditer(rf"(?<![^\W_]){re.escape(form)}(?![^\W_])", message):
                is_secret[match.start() : match.end()] = [True] * len(form)
    for name in {*_PATH.findall(message), *names}:
        if name in message and name not in haystack:
            for match in re.finditer(rf"(?<!\w){re.escape(name)}(?!\w)", message):
                is_secret[match.start() : match.end()] = [False] * len(name)
    blanked = "".join("\0" if hide else one for one, hide in zip(message, is_secret, strict=True))
    return re.sub("\0+", HIDDEN, blanked)


@contextmanager
def redacting(*values: Any, names: Iterable[str] = ()) -> Iterator[None]:
    """Redact the secrets that `values` contain from any validation error of the block."""
    try:
        yield
    except StackValidationFailed as failure:
        if not isinstance(failure, RequestLimitExceeded):  # these quote no value
            failure.reason = redact(failure.reason, *values, names=names)
        failure.args, failure.path = (failure.reason,), tuple(map(masked, failure.path))
        raise


def mark_echoes(value: Any, source: Any) -> Any:
    """Return a value in which copies of the secrets in `source` are marked again.

    A service returns what it was sent, such as a server's metadata, without marks.
    """
    texts = set(_texts(source)) - {""}
    if not texts:
        return value
    long = [part for part in texts if len(part) >= _FRAGMENT]
    left = 1000 * _SEARCHED_MAX

    def mark(part: Any) -> Any:
        nonlocal left
        if isinstance(part, dict):
            return {mark(key): mark(inner) for key, inner in part.items()}
        if isinstance(part, list):
            return [mark(inner) for inner in part]
        if isinstance(part, Secret) or not isinstance(part, str | int | float):
            return part
        text = as_text(part)
        left -= len(long) * (len(text) + 100)
        is_echo = text in texts or left < 0 or any(secret in text for secret in long)
        return conceal(part) if is_echo else part

    return mark(value)
