"""Realms: groups of clusters that accept each other's objects, and the signatures between them.

The file has the format of Swift's `container-sync-realms.conf`:

    [realm1]
    key = secret
    key2 = the next secret, which is accepted already
    cluster_paris = https://paris.example.org/v1/
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Iterator, Mapping
from configparser import ConfigParser
from configparser import Error as ConfigError
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, unquote, urlsplit

from atoll.errors import OperatorError
from atoll.text_files import check_text, decode_text

AUTH_HEADER = b"x-container-sync-auth"
SYNC_KEY = "x-container-sync-key"
_CLUSTER = "cluster_"


class RealmsFileError(OperatorError):
    """The file of realms cannot be used, and whoever wrote it must correct it."""


class Realm(NamedTuple):
    """Clusters that trust each other.

    Attributes:
        keys: the valid keys for signatures; new requests are signed with the first one.
        clusters: the URL of each cluster, by name in capitals.
    """

    keys: tuple[str, ...]
    clusters: Mapping[str, str]


class Destination(NamedTuple):
    """The copy of a container in another cluster.

    Attributes:
        url: URL of the container.
        realm: name of the realm.
    """

    url: str
    realm: str
    key: str


class Realms:
    """The realms that this cluster belongs to.

    Args:
        realms: by name in capitals.
        current: the name of this cluster, as "//REALM/CLUSTER"; empty if it is not
            published.
    """

    def __init__(self, realms: Mapping[str, Realm], current: str = "") -> None:
        self._realms = realms
        self._current = tuple(current.strip("/").upper().split("/"))

    @classmethod
    def load(cls, path: Path | None, current: str = "") -> Realms:
        """Read the realms from a file; without a file there are none.

        Raises:
            RealmsFileError: the file is missing or invalid.
        """
        if path is None:
            return cls({})
        parser = ConfigParser(interpolation=None)
        try:
            parser.read_string(decode_text(path.read_bytes()))
            check_text({name: dict(parser[name]) for name in parser.sections()})
        except (OSError, ValueError, ConfigError) as error:
            raise RealmsFileError(f"{path}: {error}") from error
        return cls({name.upper(): _realm(parser[name]) for name in parser.sections()}, current)

    def find(self, place: str) -> Destination:
        """Return the container that a name such as //realm/cluster/account/container means.

        Raises:
            ValueError: the name is invalid; the message is the same as Swift's.
        """
        if not place.startswith("//"):
            raise ValueError(
                "Full URLs are not allowed for X-Container-Sync-To values. Only realm values of "
                "the format //realm/cluster/account/container are allowed.\n"
            )
        parts = place[2:].rstrip("/").split("/")
        if len(parts) != 4:
            raise ValueError(f"Invalid X-Container-Sync-To format {place!r}")
        name, cluster, account, container = parts
        realm = self._realms.get(name.upper())
        if realm is None or not realm.keys:
            raise ValueError(f"No realm key for {name!r}")
        endpoint = realm.clusters.get(cluster.upper())
        if endpoint is None:
            raise ValueError(f"No cluster endpoint for {name!r} {cluster!r}")
        path = "/".join(quote(unquote(one), safe="") for one in (account, container))
        return Destination(f"{endpoint.rstrip('/')}/{path}", name.upper(), realm.keys[0])

    def is_signed(self, auth: str, method: str, path: str, timestamp: str, user_key: str) -> bool:
        """Tell whether a request has a valid signature of a cluster in one of the realms.

        Args:
            auth: the header with the signature.
            method: the HTTP method.
            path: the path, percent-encoded.
            timestamp: the header X-Timestamp, or "0".
            user_key: the container's key; empty for none.
        """
        fields = auth.split()
        if len(fields) != 3 or not user_key:
            return False
        name, nonce, given = fields
        realm = self._realms.get(name.upper())
        return realm is not None and any(
            hmac.compare_digest(
                sign(method, path, timestamp, nonce, key, user_key).encode(),
                given.encode("utf-8", "surrogateescape"),
            )
            for key in realm.keys
        )

    def info(self) -> dict[str, object]:
        """Return the description of the realms for `/info`."""
        return {
            name: {
                "clusters": {
                    cluster: {"current": True} if (name, cluster) == self._current else {}
                    for cluster in realm.clusters
                }
            }
            for name, realm in self._realms.items()
            if realm.clusters
        }


def sign(method: str, path: str, timestamp: str, nonce: str, realm_key: str, user_key: str) -> str:
    """Return the signature of a request between clusters."""
    message = "\n".join((method, path, timestamp, nonce, user_key))
    return hmac.new(realm_key.encode(), message.encode(), hashlib.sha1).hexdigest()


def signed_path(url: str) -> str:
    """Return the part of a URL that is covered by the signature."""
    return urlsplit(url).path


def _realm(section: Mapping[str, str]) -> Realm:
    def clusters() -> Iterator[tuple[str, str]]:
        for name, value in section.items():
            if name.startswith(_CLUSTER):
                yield name.removeprefix(_CLUSTER).upper(), value

    keys = tuple(section[name] for name in ("key", "key2") if section.get(name))
    return Realm(keys, dict(clusters()))
