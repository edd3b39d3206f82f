"""Microversions: a client states the version of a service's API that it was written for.

https://specs.openstack.org/openstack/api-sig/guidelines/microversion_specification.html
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from pydantic import BaseModel

from atoll.failures import InvalidError
from atoll.web.errors import HttpError

_VERSION = re.compile(r"(\d{1,4})\.(\d{1,4})")
HEADER = "openstack-api-version"


class Microversion(NamedTuple):
    """A version such as 2.79."""

    major: int
    minor: int

    def __str__(self) -> str:
        """Return it in the form that clients use."""
        return f"{self.major}.{self.minor}"


NONE = Microversion(0, 0)


@dataclass(frozen=True, slots=True)
class Microversions:
    """The microversions that a service supports.

    Attributes:
        kind: the service's type, used in the common header, such as "compute".
        lowest: the oldest version, also used for clients that state none.
        highest: the newest version, also called "latest".
        old_header: the service's own header, which is older than the common one.
    """

    kind: str
    lowest: Microversion
    highest: Microversion
    old_header: str = ""

    def negotiate(self, headers: Mapping[str, str]) -> Microversion:
        """Return the version to use for a request.

        Raises:
            HttpError: 400 if the header is not a version, 406 if the version is not supported.
        """
        wanted = self._requested(headers)
        if not wanted:
            return self.lowest
        if wanted == "latest":
            return self.highest
        match = _VERSION.fullmatch(wanted)
        if match is None:
            raise HttpError(400, f"API Version String {wanted} is of invalid format.")
        version = Microversion(int(match[1]), int(match[2]))
        if not self.lowest <= version <= self.highest:
            raise HttpError(
                406,
                f"Version {version} is not supported by the API. Minimum is {self.lowest} and "
                f"maximum is {self.highest}.",
            )
        return version

    def headers(self, version: Microversion) -> dict[str, str]:
        """Return the headers that tell a client which version was used."""
        response_headers = {HEADER: f"{self.kind} {version}", "vary": HEADER}
        if self.old_header:
            response_headers |= {
                self.old_header: str(version),
                "vary": f"{HEADER}, {self.old_header}",
            }
        return response_headers

    def _requested(self, headers: Mapping[str, str]) -> str:
        for one in headers.get(HEADER, "").split(","):
            kind, _, version = one.strip().partition(" ")
            if kind == self.kind:
                return version.strip()
        return headers.get(self.old_header, "").strip() if self.old_header else ""


@dataclass(frozen=True, slots=True)
class Versions:
    """Marks a field of a request body that only some microversions have, by their minor numbers.

    For example, `description: Annotated[str, Versions(55)] = ""`.
    """

    since: int = 0
    until: int = 9999


def check_fields(body: object, version: Microversion) -> None:
    """Raise InvalidError if a body sets a field, at any depth, that the microversion lacks."""
    if isinstance(body, list):
        for item in body:
            check_fields(item, version)
    elif isinstance(body, BaseModel):
        fields = type(body).model_fields
        for name in body.model_fields_set & fields.keys():
            for mark in fields[name].metadata:
                if isinstance(mark, Versions) and not mark.since <= version.minor <= mark.until:
                    first, last = (f"{version.major}.{n}" for n in (mark.since, mark.until))
                    edge = f"from {first} on" if version.minor < mark.since else f"until {last}"
                    raise InvalidError(
                        f"Additional properties are not allowed ('{name}' was unexpected): "
                        f"it is known {edge}."
                    )
            check_fields(getattr(body, name), version)


def version_document(
    id_: str,
    url: str,
    status: str = "CURRENT",
    *,
    microversions: Microversions | None = None,
    updated: str = "",
    media_type: str = "",
) -> dict[str, object]:
    """Return the description of one API version, from which clients discover its URL.

    https://specs.openstack.org/openstack/api-sig/guidelines/discoverability.html
    """
    document: dict[str, object] = {"id": id_, "status": status}
    if microversions:
        document["version"] = str(microversions.highest)
        document["min_version"] = str(microversions.lowest)
    if updated:
        document["updated"] = updated
    document["links"] = [{"rel": "self", "href": url}]
    if media_type:
        document["media-types"] = [{"base": "application/json", "type": media_type}]
    return document
