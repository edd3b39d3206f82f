"""The catalog of distributions: where each one publishes its image and checksums."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Annotated, Final
from urllib.parse import quote, unquote, urlsplit

from pydantic import BaseModel, ConfigDict, StringConstraints, TypeAdapter, ValidationError

from atoll.failures import InvalidError
from atoll.text_files import parse_toml
from image.service.checksums import read_checksum_file

SHIPPED: Final = Path(__file__).parents[1] / "shipped" / "catalog.toml"

Url = Annotated[
    str, StringConstraints(strip_whitespace=True, pattern="^https?://", max_length=4096)
]


class Entry(BaseModel):
    """A distribution. A `*` in the file name of `url` stands for a changing version."""

    model_config = ConfigDict(extra="forbid", strict=True)
    url: Url
    checksums: Url
    title: str = ""
    properties: dict[str, str] = {}

    def newest(self, checksums: str) -> tuple[str, str]:
        """Return the URL and checksum of the newest build, given the text of the checksum file.

        Raises:
            InvalidError: the file lists no matching build.
        """
        parts = urlsplit(self.url)
        folder, _, pattern = parts.path.rpartition("/")
        known = read_checksum_file(checksums)
        if "*" not in pattern and (checksum := known.get(unquote(pattern)) or known.get("")):
            return self.url, checksum
        names = [name for name in known if fnmatchcase(name, unquote(pattern))]
        if not names:
            raise InvalidError(f"{self.checksums} has no SHA-256 or SHA-512 of {pattern}.")
        name = max(names, key=lambda one: re.sub("[0-9]+", lambda n: n[0].zfill(20), one))
        return parts._replace(path=f"{folder}/{quote(name)}").geturl(), known[name]


def read_catalog(path: Path | None) -> dict[str, Entry]:
    """Read a catalog, by default the one that ships with Atoll. Blocks.

    Raises:
        InvalidError: the file is unreadable or invalid.
    """
    path = path or SHIPPED
    try:
        if not (tables := parse_toml(path.read_bytes())):
            raise InvalidError(f"{path}: it has no entry")
        return TypeAdapter(dict[str, Entry]).validate_python(tables)
    except ValidationError as error:
        first = error.errors()[0]
        where = ".".join(map(str, first["loc"]))
        raise InvalidError(f"{path}: {where}: {first['msg']}") from error
    except OSError as error:
        raise InvalidError(f"{path}: {error.strerror}") from error
    except ValueError as error:
        raise InvalidError(f"{path}: not TOML: {error}") from error
