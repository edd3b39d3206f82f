"""A certificate authority: signs the certificates that Atoll creates for clients and for nodes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from ipaddress import ip_address
from typing import Final, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

CURVE: Final = ec.SECP256R1()
_PEM: Final = serialization.Encoding.PEM

Validity = tuple[datetime, datetime]
"""The first and the last moment at which a certificate is valid."""


@dataclass(frozen=True, slots=True)
class Authority:
    """A self-signed certificate and its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @classmethod
    def create(
        cls,
        name: str,
        key: ec.EllipticCurvePrivateKey,
        validity: Validity,
        path_length: int | None = 0,
    ) -> Self:
        """Return an authority that signs with this key. `endorse` needs a longer path."""
        builder = _builder(name, key, validity, is_authority=True, path_length=path_length)
        return cls(builder.issuer_name(_name(name)).sign(key, hashes.SHA256()), key)

    @property
    def public_pem(self) -> bytes:
        """The certificate that others must trust."""
        return self.certificate.public_bytes(_PEM)

    @property
    def private_pem(self) -> bytes:
        """The certificate and its key."""
        return _bundle(self.certificate, self.key)

    def endorse(self, other: Authority) -> bytes:
        """Return a cross-certificate, with which those who trust this authority trust another."""
        theirs = other.certificate
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())
        builder = x509.CertificateBuilder(extensions=list(theirs.extensions))
        builder = (
            builder.subject_name(theirs.subject)
            .issuer_name(self.certificate.subject)
            .public_key(other.key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(theirs.not_valid_before_utc)
            .not_valid_after(theirs.not_valid_after_utc)
            .add_extension(issuer, critical=False)
        )
        return builder.sign(self.key, hashes.SHA256()).public_bytes(_PEM)

    def issue(
        self,
        name: str,
        validity: Validity,
        usages: Sequence[x509.ObjectIdentifier],
        hosts: Sequence[str] = (),
    ) -> bytes:
        """Return a certificate and its new key, as one PEM file.

        Args:
            usages: its extended key usages.
            hosts: the names and IP addresses that it is for.
        """
        key = ec.generate_private_key(CURVE)
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())
        builder = (
            _builder(name, key, validity, is_authority=False)
            .issuer_name(self.certificate.subject)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(issuer, critical=False)
        )
        if hosts:
            names = x509.SubjectAlternativeName(map(_general_name, hosts))
            builder = builder.add_extension(names, critical=False)
        return _bundle(builder.sign(self.key, hashes.SHA256()), key)


def _builder(
    name: str,
    key: ec.EllipticCurvePrivateKey,
    validity: Validity,
    *,
    is_authority: bool,
    path_length: int | None = None,
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=not is_authority,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    constraints = x509.BasicConstraints(is_authority, path_length)
    return (
        x509.CertificateBuilder()
        .subject_name(_name(name))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(validity[0])
        .not_valid_after(validity[1])
        .add_extension(constraints, critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _bundle(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> bytes:
    """Return a certificate and its key as one file, so that no crash can separate them."""
    private = key.private_bytes(
        _PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return certificate.public_bytes(_PEM) + private
