"""Builds user data for cloud-init: `#cloud-config` documents and MIME multipart messages."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from email import message_from_string
from email.mime.multipart import MIMEMultipart
from email.mime.text import MIMEText
from hashlib import sha256
from typing import Any, Final

import yaml

from atoll.failures import InvalidError
from orchestration.errors import StackValidationFailed
from orchestration.template.values import derived

_FOLDER: Final = "/var/lib/heat-cfntools"
_SCRIPT_FILE: Final = f"{_FOLDER}/user-script"
_AGENT_FILE: Final = f"{_FOLDER}/cfn-init-data"
"""Where os-collect-config reads its first configuration."""


@dataclass(frozen=True, slots=True)
class Part:
    """A text part. With the subtype `plain`, cloud-init detects its type from its first line."""

    text: str
    subtype: str = "plain"
    filename: str = ""


def decode(value: str) -> bytes:
    """Return the content of AWS's property `UserData`: base64 or, as Heat allows, plain text."""
    try:
        return b64decode("".join(value.splitlines()), validate=True)
    except ValueError:
        return value.encode()


def decode_text(value: str) -> str:
    """Return that content as text; raises StackValidationFailed if it is binary."""
    try:
        return derived(decode(value).decode(), value)
    except UnicodeError as error:
        reason = "It is the base64 encoding of binary data; give text, or use Fn::Base64."
        raise StackValidationFailed(reason, "UserData") from error


def cloud_config(values: Mapping[str, Any]) -> str:
    """Return a `#cloud-config` document."""
    plain = json.loads(json.dumps(values))  # PyYAML refuses the template's subclasses of str
    return "#cloud-config\n" + yaml.dump(plain, Dumper=yaml.CSafeDumper, sort_keys=False)


def multipart(parts: Iterable[Part]) -> str:
    """Return a MIME multipart message.

    Raises:
        InvalidError: a subtype or a file name cannot be a part of a header.
    """
    message = MIMEMultipart()
    for part in parts:
        if not (part.subtype + part.filename).isprintable() or not part.subtype.isascii():
            raise InvalidError("The subtype and filename of a part must be printable text.")
        text = MIMEText(part.text, part.subtype, "us-ascii" if part.text.isascii() else "utf-8")
        if part.filename:
            text.add_header("Content-Disposition", "attachment", filename=part.filename)
        message.attach(text)
    return message.as_string()


def parts_of(text: str) -> Iterator[Part]:
    """Yield the parts of a multipart message, or any other text as one part.

    Raises:
        InvalidError: a part is not text.
    """
    try:
        message = message_from_string(text)
        leaves = [part for part in message.walk() if not part.is_multipart()]
    except RecursionError as error:
        raise InvalidError("The multipart message is nested too deeply.") from error
    if not message.is_multipart():
        yield Part(text)
        return
    for part in leaves:
        is_encoded = part.get("Content-Transfer-Encoding", "").lower() in _ENCODINGS
        content = part.get_payload(decode=True) if is_encoded else part.get_payload()
        try:
            if isinstance(content, bytes):
                content = content.decode(part.get_content_charset("utf-8"))
        except (UnicodeError, LookupError) as error:
            raise InvalidError("A part of the multipart message is not text.") from error
        yield Part(str(content), part.get_content_subtype(), part.get_filename(""))


_ENCODINGS: Final = ("base64", "quoted-printable")


def agent_config(metadata_url: str) -> dict[str, Any]:
    """Return the configuration with which os-collect-config polls a server's deployments."""
    return {"collectors": ["request", "local"], "request": {"metadata_url": metadata_url}}


def combined(text: str, metadata_url: str, admin_user: str) -> str:
    """Return user data that also configures the agent and the default user, where these are set.

    A script stays a script if possible, because small images cannot read multipart messages.
    """
    hook = _agent_hook(metadata_url) if metadata_url else ""
    if hook and text.startswith("#!") and not admin_user:
        return f"{hook}{_write(_SCRIPT_FILE, text)}chmod 700 {_SCRIPT_FILE}\nexec {_SCRIPT_FILE}\n"
    # A boot hook, because the user's own `write_files` would replace ours.
    parts = [Part(hook, "cloud-boothook", "os-collect-config.sh")] if hook else []
    if admin_user:
        parts.append(Part(cloud_config({"user": admin_user})))
    return multipart([*parts, *(parts_of(text) if text else ())]) if parts else text


def _agent_hook(metadata_url: str) -> str:
    content = json.dumps({"os-collect-config": agent_config(metadata_url), "deployments": []})
    return f"#!/bin/sh\nmkdir -p {_FOLDER}\n{_write(_AGENT_FILE, content)}"


def _write(path: str, text: str) -> str:
    """Return the shell commands that write a file that only root can read."""
    end = f"END_{sha256(text.encode()).hexdigest()[:16]}"
    lines = text.removesuffix("\n")
    return f"(umask 077; cat > {path}) <<'{end}'\n{lines}\n{end}\n"
