"""Describes replaced settings and keys as JSON, without their secrets."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any, Final

from storage.model.reserved import DIRECTORIES
from storage.model.sites import Subject
from storage.s3.iam.directory_format import decode

SECRET_SUFFIXES: Final = ("temp-url-key", "temp-url-key-2", "sync-key")
_HIDDEN: Final = "(secret)"


def settings_report(subject: Subject, value: Any) -> tuple[str, bytes]:
    """Return an object name and content for a `State.value`. A deletion becomes null."""
    if not subject.container:
        name = "account"
    elif not subject.name:
        name = f"buckets/{subject.container}"
        if value is not None:
            texts = {kind: data.decode(errors="replace") for kind, data in value.documents.items()}
            value = {"metadata": value.values, "documents": texts}
    elif subject.container == DIRECTORIES:
        name, value = "iam", value and asdict(decode(value.data))
    else:
        name, value = f"keys/{subject.name}", value and value.system
    return f"{name}.json", json.dumps(_redacted(value), indent=2).encode()


def _redacted(value: Any) -> object:
    if hasattr(value, "_asdict"):
        value = value._asdict()
    if isinstance(value, Mapping):
        return {
            name: _HIDDEN if item and name.endswith(SECRET_SUFFIXES) else _redacted(item)
            for name, item in value.items()
        }
    if isinstance(value, list | tuple):
        return [_redacted(item) for item in value]
    return _HIDDEN if isinstance(value, bytes) else value
