"""Formats JSON for people."""

from __future__ import annotations

import json


def indent_json(value: object) -> str:
    """Return indented JSON. Letters stay readable; characters that cannot be shown are escaped."""
    text = json.dumps(value, indent=2, ensure_ascii=False)
    return "".join(
        char if char.isprintable() or char == "\n" else json.dumps(char)[1:-1] for char in text
    )
