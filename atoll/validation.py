"""Explains why a request's body does not fit its model. Workers use it without `atoll.web`."""

from __future__ import annotations

from pydantic import ValidationError

VALUE_LENGTH_MAX = 100
ERRORS_MAX = 10_000


def explain(error: ValidationError) -> str:
    """Return in one sentence what is wrong with a body: the first error and its position."""
    if error.error_count() > ERRORS_MAX:  # pydantic returns either all errors or none
        return f"Invalid body: more than {ERRORS_MAX} of its values are wrong."
    first = error.errors(include_url=False, include_context=False)[0]
    where = "/".join(map(str, first["loc"]))
    value = first["input"]
    shown = f" {value!r:.{VALUE_LENGTH_MAX}}" if isinstance(value, int | float | bool) else ""
    text = f"{first['msg'][:1].lower()}{first['msg'][1:]}"
    return f"Invalid input for {where}:{shown} {text}." if where else f"Invalid body: {text}."
