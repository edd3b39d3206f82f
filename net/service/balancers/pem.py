"""Converts keys, certificates and revocation lists from common file formats to plain PEM.

Each function raises `ValueError` with the reason why a file is invalid. As a program, this module
applies `bundle` to its standard input; it imports nothing of Atoll.
"""

from __future__ import annotations

import base64
import re
import resource
import sys
from collections.abc import Callable
from typing import TypeVar

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

MEMORY_BYTES_MAX = 256 * 2**20
EXIT_INVALID = 3

T = TypeVar("T")

_PEM = serialization.Encoding.PEM
_UNREADABLE = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)


def bundle(data: bytes) -> str:
    """Return a certificate, its chain and its key in this order, from PEM or PKCS #12."""
    if text := _text(data):
        if "ENCRYPTED" in text:
            raise ValueError("its private key has a password")
        chain = _load(data, "CERTIFICATE", x509.load_der_x509_certificate)
        keys = _load(data, "PRIVATE KEY", lambda der: serialization.load_der_private_key(der, None))
        key = next(iter(keys), None)
    else:
        try:
            key, first, rest = pkcs12.load_key_and_certificates(data, None)
        except _UNREADABLE as error:
            raise ValueError("it is neither PEM, nor PKCS #12 without a password") from error
        chain = [first, *rest] if first else rest
    if key is None:
        raise ValueError("it has no private key")
    chain.sort(key=lambda one: one.public_key() != key.public_key())
    if not chain or chain[0].public_key() != key.public_key():
        raise ValueError("it has no certificate for its private key")
    secret = key.private_bytes(
        _PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return b"".join([*(one.public_bytes(_PEM) for one in chain), secret]).decode()


def authorities(data: bytes) -> str:
    """Convert CA certificates from PEM or DER to plain PEM."""
    certificates = _load(data, "CERTIFICATE", x509.load_der_x509_certificate)
    return "".join(one.public_bytes(_PEM).decode() for one in certificates)


def revocations(data: bytes) -> str:
    """Convert certificate revocation lists from PEM or DER to plain PEM."""
    crls = _load(data, "CRL", x509.load_der_x509_crl)
    return "".join(one.public_bytes(_PEM).decode() for one in crls)


def _text(data: bytes) -> str:
    """Return PEM text without whitespace, which editors alter; empty if the data is not PEM."""
    text = re.sub(rb"[^!-~]", b"", data).decode()  # this also reads UTF-16
    return text if "-----BEGIN" in text else ""


def _load(data: bytes, label: str, load: Callable[[bytes], T]) -> list[T]:
    """Parse all blocks with a PEM label; raise `ValueError` if any is damaged or there is none."""
    pattern = rf"BEGIN[A-Z0-9]{{0,9}}{label.replace(' ', '')}-----([^-]*)"
    try:
        blocks = [base64.b64decode(body) for body in re.findall(pattern, _text(data))]
        parsed = [load(der) for der in (blocks if _text(data) else [data])]
    except _UNREADABLE as error:
        raise ValueError(f"its {label.lower()} is damaged, or of an unknown kind") from error
    if not parsed:
        raise ValueError(f"it has no {label.lower()}")
    return parsed


def main(cpu_s: int) -> int:
    """Read a bundle from standard input, and print it as PEM or print why it is invalid."""
    resource.setrlimit(resource.RLIMIT_CPU, (cpu_s, cpu_s))
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        sys.stdout.write(bundle(sys.stdin.buffer.read()))
    except ValueError as error:
        sys.stdout.write(str(error))
        return EXIT_INVALID
    return 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
