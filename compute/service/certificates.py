"""The certificate authority that signs x509 key pairs and the bundle key's certificate.

Its key is derived from the cloud's secret, so every control process has it and none stores it.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.hashes import SHA1, SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

LIFE = timedelta(days=3650)
_OWN_LIFE = datetime(2026, 1, 1, tzinfo=UTC), datetime(2126, 1, 1, tzinfo=UTC)
_PRINCIPAL = x509.ObjectIdentifier("1.3.6.1.4.1.311.20.2.3")
"""The user principal name, by which WinRM maps a certificate to an account."""
_UTF8_STRING = 0x0C


class Authority:
    """The certificate authority of one cloud."""

    def __init__(self, cloud: str, secret: bytes) -> None:
        """Derive the authority's key from 32 secret bytes."""
        self._key = ec.derive_private_key(int.from_bytes(secret[:31]) + 1, ec.SECP256R1())
        self._name = _name(f"Atoll key pairs {cloud}")

    def certificate(self) -> str:
        """Return the authority's self-signed certificate, as PEM."""
        own = x509.CertificateBuilder(self._name, self._name, self._key.public_key(), 1, *_OWN_LIFE)
        return self._sign(own.add_extension(x509.BasicConstraints(True, 0), critical=True))

    def certify_for_bundles(self, key: rsa.RSAPublicKey) -> str:
        """Return the certificate of the cloud's key for bundles, as PEM."""
        subject = _name("Atoll bundles")
        return self._sign(x509.CertificateBuilder(self._name, subject, key, 2, *_OWN_LIFE))

    def issue(self, user_id: str, now_s: int) -> tuple[str, str]:
        """Return a new private key and its client certificate, as PEM."""
        key, now = rsa.generate_private_key(65537, 2048), datetime.fromtimestamp(now_s, UTC)
        principal = f"{user_id}@localhost".encode()
        other = x509.OtherName(_PRINCIPAL, bytes((_UTF8_STRING, len(principal))) + principal)
        subject = _name(user_id), key.public_key(), x509.random_serial_number()
        builder = (
            x509.CertificateBuilder(self._name, *subject, now, now + LIFE)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
            .add_extension(x509.SubjectAlternativeName([other]), critical=False)
        )
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        return private.decode(), self._sign(builder)

    def _sign(self, builder: x509.CertificateBuilder) -> str:
        return builder.sign(self._key, SHA256()).public_bytes(Encoding.PEM).decode()


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def fingerprint(certificate: str) -> str:
    """Return a certificate's SHA-1 fingerprint, as Nova shows it.

    Raises:
        ValueError: the text is not a PEM certificate.
    """
    try:
        parsed = x509.load_pem_x509_certificate(certificate.encode())
    except ValueError as error:
        raise ValueError("it is not a complete X.509 certificate in PEM format") from error
    return parsed.fingerprint(SHA1()).hex(":")  # noqa: S303 - an identifier, not a signature
