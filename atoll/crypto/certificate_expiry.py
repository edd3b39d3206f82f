"""Finds the certificates that a node depends on, and tells when they expire."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl

from atoll.config import Config, SupervisorSettings
from atoll.crypto.certificates import FileState, file_state
from atoll.data_folder import DataFolder
from atoll.metrics import Metrics
from atoll.metrics.table import CERTIFICATE_EXPIRING, CERTIFICATE_EXPIRY
from atoll.registry import VOLUME_CERTIFICATES, load
from atoll.text_files import decode_text
from atoll.ticking import rest
from atoll.world import Clock, World, wall_s

DAY_S: Final = 86_400
LOOK_INTERVAL_S: Final = 10.0
PRIVATE_AUTHORITIES_MAX: Final = 10
"""A file with more is a collection of public authorities, of which some are always about to end."""
_CHAIN_SETTINGS: Final = ("server.tls_certificate", "nodes.tls_certificate")
_AUTHORITY_SETTINGS: Final = ("nodes.tls_authority", "transit.ca_file")
_DATABASE_OPTIONS: Final = {
    "sslcert": True,
    "ssl_cert": True,
    "sslrootcert": False,
    "ssl_ca": False,
}
"""The options of a database's URL that name a certificate, and whether that is the client's."""


class CertificateFile(NamedTuple):
    """A PEM file.

    Attributes:
        name: the setting that names it, or its purpose.
        is_own: true for a chain that the node presents, false for authorities that it trusts.
    """

    name: str
    path: Path
    is_own: bool


class Expiry(NamedTuple):
    """The certificate that expires first in a chain, or among some authorities.

    Attributes:
        name: see `CertificateFile`.
        expires_s: Unix time.
        path: empty if the certificate is not stored in a file.
    """

    name: str
    subject: str
    expires_s: int
    is_own: bool = False
    path: str = ""


def certificate_files(config: Config, data: Path) -> Iterator[CertificateFile]:
    """Yield the files that a node's settings name, and those that it has created."""
    explicit = config.explicit()

    def value(name: str) -> Any:  # reading an unused section would import its module
        return config.value(name) if name in explicit else None

    for name in (*_CHAIN_SETTINGS, *_AUTHORITY_SETTINGS):
        if path := value(name):
            yield CertificateFile(name, path, name in _CHAIN_SETTINGS)
    for name, provider in (value("oidc.providers") or {}).items():
        if provider.ca_file:
            yield CertificateFile(f"oidc.providers.{name}.ca_file", provider.ca_file, is_own=False)
    for option, file in parse_qsl((value("database.url") or "").partition("?")[2]):
        if option in _DATABASE_OPTIONS:
            yield CertificateFile(f"database.url {option}", Path(file), _DATABASE_OPTIONS[option])
    if value("server.tls_certificate") == (folder := DataFolder(data)).tls_server:
        yield CertificateFile("authority of server.tls", folder.tls_authority, is_own=False)
    for path in load(VOLUME_CERTIFICATES)(data):
        yield CertificateFile(f"volumes {path.stem}", path, is_own=True)


def read_expiry(file: CertificateFile) -> Expiry | None:
    """Return when a file stops working; None if it is unreadable or has no certificate. Blocks."""
    with suppress(OSError, ValueError):
        pem = decode_text(file.path.read_bytes())
        if expiry := find_expiry(file.name, pem, is_own=file.is_own):
            return expiry._replace(path=str(file.path))
    return None


@lru_cache(maxsize=64)
def find_expiry(name: str, pem: str, *, is_own: bool = False) -> Expiry | None:
    """Return when PEM text stops working; None if it has no readable certificate.

    An authority that was renewed under the same name counts with its later date.
    """
    if not pem:
        return None
    from cryptography import x509  # slow to import, and a node without TLS never needs it

    try:
        certificates = x509.load_pem_x509_certificates(pem.encode(errors="replace"))
        ends = sorted(
            (one.not_valid_after_utc, one.subject.rfc4514_string()) for one in certificates
        )
    except (ValueError, x509.InvalidVersion):
        return None
    if not is_own:
        ends = sorted({subject: (end, subject) for end, subject in ends}.values())
    end, subject = ends[-1 if len(ends) > PRIVATE_AUTHORITIES_MAX else 0]
    return Expiry(name, subject, int(end.timestamp()), is_own)


def report_expiries(
    expiries: Iterable[Expiry], config: Config, clock: Clock, metrics: Metrics | None = None
) -> list[dict[str, Any]]:
    """Return certificates as a status lists them, and set their gauges."""
    now_s, notice_s = wall_s(clock), config[SupervisorSettings].certificate_warning_days * DAY_S
    entries = [
        expiry._asdict()
        | {
            "remaining_s": int(expiry.expires_s - now_s),
            "is_expiring": expiry.expires_s < now_s + notice_s,
        }
        for expiry in expiries
    ]
    if metrics is not None:
        for gauge, field in (
            (CERTIFICATE_EXPIRY, "expires_s"),
            (CERTIFICATE_EXPIRING, "is_expiring"),
        ):
            metrics.gauge(gauge).set_all({(one["name"],): int(one[field]) for one in entries})
    return entries


def expiry_text(entry: Mapping[str, Any]) -> str:
    """Describe an entry of `report_expiries`."""
    date = f"{datetime.fromtimestamp(entry['expires_s'], UTC):%Y-%m-%d %H:%M} UTC"
    when = f"expired on {date}" if entry["remaining_s"] < 0 else f"expires on {date}"
    if (days := entry["remaining_s"] // DAY_S) > 1:
        when += f", in {days} days"
    where = f"{entry['path']} ({entry['name']})" if entry["path"] else entry["name"]
    return f"certificate {entry['subject'] or 'without a subject'} of {where} {when}"


class ExpiryWatch:
    """Follows the certificate files of a node. It reads a file only after that has changed."""

    def __init__(self, config: Config, data: Path, world: World) -> None:
        self._config = config
        self._data = data
        self._world = world
        self._states: dict[Path, FileState] = {}
        self._expiries: dict[Path, Expiry] = {}

    async def run(self) -> None:
        """Look at the files regularly, until cancelled."""
        while True:
            await self._world.threads.run(self.look)
            await rest(LOOK_INTERVAL_S)

    def look(self) -> None:
        """Read the changed files. Blocks. Like a server, it ignores a damaged replacement."""
        states: dict[Path, FileState] = {}
        expiries: dict[Path, Expiry] = {}
        for file in certificate_files(self._config, self._data):
            if file.path in states:  # the cluster's own file has both the chain and the authority
                continue
            states[file.path] = file_state(file.path)
            is_changed = states[file.path] != self._states.get(file.path)
            if expiry := (is_changed and read_expiry(file)) or self._expiries.get(file.path):
                expiries[file.path] = expiry
        self._states, self._expiries = states, expiries

    def report(self, metrics: Metrics | None = None) -> list[dict[str, Any]]:
        """Return the certificates as of the last look; see `report_expiries`."""
        return report_expiries(self._expiries.values(), self._config, self._world.clock, metrics)
