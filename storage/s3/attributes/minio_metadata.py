"""An object's metadata as MinIO shows it in listings and events."""

from __future__ import annotations

from typing import Final

from storage.model.header_text import encode, is_utf8
from storage.model.object import ObjectRecord
from storage.model.row import STORAGE_CLASS
from storage.s3.attributes.new import CONTENT_HEADERS

_SYSTEM: Final = {name: name for name in CONTENT_HEADERS} | {STORAGE_CLASS: "x-amz-storage-class"}


def minio_metadata(record: ObjectRecord) -> dict[str, str]:
    """Return the metadata as valid Unicode, with MinIO's names, which clients compare exactly."""
    fields = {"content-type": record.content_type}
    fields |= {
        shown: record.system[name] for name, shown in _SYSTEM.items() if name in record.system
    }
    for name, value in record.metadata.items():
        fields["-".join(map(str.capitalize, f"x-amz-meta-{name}".split("-")))] = value
    return {_text(name): _text(value) for name, value in fields.items()}


def _text(stored: str) -> str:
    return stored if is_utf8(encode(stored)) else encode(stored).decode("latin-1")
