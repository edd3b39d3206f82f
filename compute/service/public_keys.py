"""Parses public keys in the formats that SSH programs write. No I/O.

Sources: "Create a key pair" (Amazon EC2 User Guide), which lists the formats, and RFC 4716.
"""

from __future__ import annotations

import hashlib
import re
from base64 import b64decode, b64encode
from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_der_public_key,
    load_pem_public_key,
    load_ssh_public_key,
)

from atoll.text_files import decode_text

_SSH2_BEGIN: Final = "---- BEGIN SSH2 PUBLIC KEY ----"
_SSH2_END: Final = "---- END SSH2 PUBLIC KEY ----"
_SSH2_HEADER: Final = re.compile(r"^[^:\n]+:.*(?:(?<=\\)\n.*)*\n", re.MULTILINE)
"""Matches a header such as "Comment: ...", including lines continued with a backslash."""
_INVISIBLE: Final = re.compile("[\xad\u200b-\u200f\u202a-\u202e\u2060\ufeff]")
_OTHER_SPACE: Final = re.compile(r"[^\S \t\r\n]|\udca0")
"""The surrogate is a no-break space in a file that is not UTF-8."""
_USABLE: Final = re.compile(r"[!-~]+[ \t]+[A-Za-z0-9+/=]+(?:[ \t].*)?\r?")
"""A line that OpenSSH can split into type, key and comment."""


def read_public_keys(data: bytes) -> list[str]:
    """Return the keys in a file, at least one, each as a line in OpenSSH's format.

    Args:
        data: a file in OpenSSH, RFC 4716 or PEM format, or base64-encoded DER.

    Raises:
        ValueError: the format is unknown, or a key is damaged.
    """
    lines = (line.strip() for line in repair_spaces(decode_text(data)).split("\n"))
    text = "\n".join(line for line in lines if line and not line.startswith("#"))
    check_public(text)
    try:
        keys = _convert(text).encode(errors="replace").decode().split("\n")
        for key in keys:
            if not _USABLE.fullmatch(key):  # the parser skips characters that OpenSSH refuses
                raise ValueError(key)
            load_ssh_public_key(" ".join(key.split()[:2]).encode())
    except (ValueError, UnsupportedAlgorithm, NotImplementedError) as error:
        raise ValueError("it is not a complete OpenSSH, RFC 4716 or PEM public key") from error
    return keys


def repair_spaces(text: str) -> str:
    """Replace the no-break spaces and drop the invisible characters that copying from a page adds.

    OpenSSH separates fields only at spaces and tabs. The comment of a usable line is not changed.
    """
    return "\n".join(
        line if _USABLE.fullmatch(line) else _OTHER_SPACE.sub(" ", _INVISIBLE.sub("", line))
        for line in text.split("\n")
    )


def check_public(text: str) -> None:
    """Raise ValueError if a file contains a private key."""
    if re.search("BEGIN [A-Z0-9 ]{0,20}PRIVATE KEY|^PuTTY-User-Key-File", text):
        raise ValueError("it contains a private key; upload only the public key")


def fingerprint(key: str) -> str:
    """Return the MD5 fingerprint of a key in OpenSSH's format, as Nova shows it."""
    return hashlib.md5(b64decode(key.split()[1]), usedforsecurity=False).digest().hex(":")


def _convert(text: str) -> str:
    """Convert a key file to OpenSSH's format."""
    if text.startswith(_SSH2_BEGIN):
        inner = text.removeprefix(_SSH2_BEGIN).partition(_SSH2_END)[0].lstrip("\n")
        blob = b64decode(_SSH2_HEADER.sub("", inner).replace("\n", ""), validate=True)
        size = int.from_bytes(blob[:4], "big")
        return f"{blob[4 : 4 + size].decode('ascii')} {b64encode(blob).decode()}"
    if text.startswith("-----BEGIN"):
        key = load_pem_public_key(text.encode("ascii"))
    elif " " in text or "\t" in text:
        return text
    else:
        key = load_der_public_key(b64decode(text.replace("\n", ""), validate=True))
    return key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
