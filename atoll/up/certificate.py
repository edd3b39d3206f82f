"""The certificate that clients see: checks the operator's, or creates one for `--tls`.

A created certificate is signed by an authority that belongs to the data folder. So clients that
trust the authority need no change when the certificate is renewed or gets another name.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from atoll.config import Config, ServerSettings
from atoll.control.addresses import hosts_for_clients
from atoll.crypto.authority import CURVE, Authority
from atoll.crypto.certificates import load_chain
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.text_files import decode_text
from atoll.world import World, wall_s

LIFETIME: Final = timedelta(days=820)
"""Apple's clients refuse a certificate that is valid for more than 825 days."""
RENEW_BEFORE: Final = timedelta(days=365)
AUTHORITY_LIFETIME: Final = timedelta(days=7300)
_CLOCK_SKEW: Final = timedelta(days=1)


def check_certificate(config: Config) -> list[str]:
    """Check the operator's certificate and key; return notes for the start screen.

    Raises:
        OperatorError: they cannot be used, or are not for `server.name`.
    """
    server = config[ServerSettings]
    if server.tls_certificate is None or server.tls_key is None:
        return []
    certificate = _check_pair(server.tls_certificate, server.tls_key)
    host, names = hosts_for_clients(config)[0], _names_of(certificate)
    if _covers(names, host):
        return []
    problem = f"is for {', '.join(names) or 'no host name'}, not for {host}"
    if server.name:
        raise OperatorError(f"{server.tls_certificate} {problem}; change --name or the certificate")
    example = names[0].replace("*", "cloud") if names else "NAME"
    return [f"Clients will refuse these addresses: the certificate {problem}. Use --name {example}"]


def names_to_use(config: Config) -> list[str]:
    """Return the names in the operator's certificate, if it does not cover the cloud's address."""
    server = config[ServerSettings]
    if server.name or server.tls_certificate is None or server.tls_key is None:
        return []
    names = _names_of(_check_pair(server.tls_certificate, server.tls_key))
    if _covers(names, hosts_for_clients(config)[0]):
        return []
    return [name for name in names if "*" not in name and ":" not in name]


def _check_pair(certificate_path: Path, key_path: Path) -> x509.Certificate:
    chain = _read_pem("server.tls_certificate", certificate_path, "x509")
    _read_pem("server.tls_key", key_path, "pkey")
    try:
        certificate = x509.load_pem_x509_certificates(chain)[0]
    except ValueError as error:
        message = f"server.tls_certificate: {certificate_path} contains no valid certificate"
        raise OperatorError(message) from error
    try:
        load_chain(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), certificate_path, key_path)
    except (ssl.SSLError, ValueError) as error:
        reason = getattr(error, "reason", "") or ""
        if "MISMATCH" in reason or reason == "NO_CERTIFICATE_ASSIGNED":  # another type of key
            message = f"{key_path} is not the key of the first certificate in {certificate_path}"
        else:
            message = f"{key_path} cannot be used with {certificate_path}: {error}"
        raise OperatorError(f"server.tls_key: {message}") from error
    return certificate


def _read_pem(setting: str, path: Path, openssl_command: str) -> bytes:
    try:
        data = path.read_bytes()
    except OSError as error:
        raise OperatorError(f"{setting}: cannot read {path}: {error.strerror}") from error
    with suppress(ValueError):
        if "-----BEGIN " in (text := decode_text(data)):
            return text.encode(errors="replace")
    convert = f"openssl {openssl_command} -inform DER -in {path} -out NEW.pem"
    hint = f"; if it is DER, convert it with: {convert}" if data.startswith(b"\x30") else ""
    raise OperatorError(f"{setting}: {path} is not in PEM format{hint}")


def _names_of(certificate: x509.Certificate) -> list[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    addresses = map(str, names.get_values_for_type(x509.IPAddress))
    return [*names.get_values_for_type(x509.DNSName), *addresses]


def _covers(names: Iterable[str], host: str) -> bool:
    """Return whether one of a certificate's names matches a host (RFC 9525 section 6.3)."""
    try:
        accepted = {str(ip_address(host))}
    except ValueError:
        accepted = {host.lower(), f"*.{host.lower().partition('.')[2]}"}
    return not accepted.isdisjoint(name.lower() for name in names)


def with_own_certificate(config: Config, folder: DataFolder, world: World) -> Config:
    """Return settings that use the data folder's certificate; create or renew it as needed.

    Raises:
        OperatorError: the authority's file is damaged.
        DiskError: a file cannot be written.
    """
    now = datetime.fromtimestamp(wall_s(world.clock), UTC)
    world.disk.make_folder(folder.tls)
    authority = _open_authority(folder, world, now)
    hosts = list(dict.fromkeys((*hosts_for_clients(config), "localhost", "127.0.0.1", "::1")))
    path = folder.tls_server
    if not _is_current(path, authority.certificate, hosts, now):
        validity = (now - _CLOCK_SKEW, now + LIFETIME)
        usages = [ExtendedKeyUsageOID.SERVER_AUTH]
        world.disk.replace(path, authority.issue("Atoll", validity, usages, hosts))
    return config.replace("--tls", {"server.tls_certificate": path, "server.tls_key": path})


def _open_authority(folder: DataFolder, world: World, now: datetime) -> Authority:
    """Return the folder's authority, and publish its certificate for clients."""
    path = folder.tls_authority_key
    if not path.exists():
        name = f"Atoll authority {world.random.randbytes(4).hex()}"
        validity = (now - _CLOCK_SKEW, now + AUTHORITY_LIFETIME)
        created = Authority.create(name, ec.generate_private_key(CURVE), validity)
        world.disk.replace(path, created.private_pem)
    damaged = f"{path} is damaged; delete it to get a new authority, which clients must trust anew"
    try:
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
        key = serialization.load_pem_private_key(path.read_bytes(), None)
    except (ValueError, TypeError) as error:
        raise OperatorError(damaged) from error
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise OperatorError(damaged)
    authority = Authority(certificate, key)
    public = authority.public_pem
    if not folder.tls_authority.exists() or folder.tls_authority.read_bytes() != public:
        world.disk.replace(folder.tls_authority, public)
    return authority


def _is_current(path: Path, authority: x509.Certificate, hosts: list[str], now: datetime) -> bool:
    try:
        certificate = _check_pair(path, path)
    except OperatorError:
        return False
    return (
        certificate.issuer == authority.subject
        and certificate.not_valid_before_utc <= now < certificate.not_valid_after_utc - RENEW_BEFORE
        and all(_covers(_names_of(certificate), host) for host in hosts)
    )
