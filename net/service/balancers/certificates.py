"""Certificates of listeners.

A listener names an object in its project's store, with a private key and its chain as PEM or
PKCS #12. It is read when it is named, and kept encrypted with the listener.
"""

from __future__ import annotations

import base64
import json
import re
from urllib.parse import unquote

from atoll.failures import NotFoundError
from atoll.object_store import Account
from net.errors import BalancerInvalid
from net.service.work import Ref, Work

SIZE_BYTES_MAX = 40_000

_URL = re.compile(r"https?://[^/]+/v1/[^/]+/(.*)")
_BLOCK = re.compile(r"-----BEGIN ([A-Z ]+)-----([A-Za-z0-9+/=\s]+)-----END \1-----")


def references(listener: Ref) -> list[str]:
    """Return the certificates that a listener names, the default one first."""
    named = (listener.get("default_tls_container_ref"), *(listener.get("sni_container_refs") or ()))
    return list(filter(None, named))


async def fetch(account: Account, reference: str) -> str:
    """Return as PEM the object that "container/name" or its URL names. On cancel: nothing happens.

    Raises:
        BalancerInvalid: there is none, or it is no key with its certificate.
    """
    url = _URL.fullmatch(reference)
    container, _, name = (unquote(url[1]) if url else reference).partition("/")
    if not container or not name:
        raise BalancerInvalid(f"'{reference}' names no object: write CONTAINER/OBJECT")
    try:
        async with account.read(container, name) as opened:
            is_small = opened.about.size_bytes <= SIZE_BYTES_MAX
            data = b"".join([bytes(chunk) async for chunk in opened.chunks]) if is_small else b""
        if not is_small:
            raise ValueError(f"it has more than {SIZE_BYTES_MAX} bytes")
        return as_pem(data)
    except (NotFoundError, ValueError) as error:
        raise BalancerInvalid(
            f"certificate '{reference}' cannot be used: {error}".rstrip(".")
        ) from error


def as_pem(data: bytes) -> str:
    """Return a bundle as HAProxy reads it: the certificate, its chain, and the key.

    Raises:
        ValueError: it is none.
    """
    from cryptography import x509  # imported only when it is used
    from cryptography.hazmat.primitives import serialization
    from cryptography.hazmat.primitives.serialization import pkcs12

    text = data.replace(b"\0", b"").decode("ascii", "ignore")  # Windows writes UTF-16, and a BOM
    if "-----BEGIN" in text:
        blocks = [(label, base64.b64decode(body)) for label, body in _BLOCK.findall(text)]
        chain = [
            x509.load_der_x509_certificate(der) for label, der in blocks if label == "CERTIFICATE"
        ]
        keys = (der for label, der in blocks if re.fullmatch("(RSA |EC )?PRIVATE KEY", label))
        key = next((serialization.load_der_private_key(der, None) for der in keys), None)
    else:
        try:
            key, first, rest = pkcs12.load_key_and_certificates(data, None)
        except ValueError as error:
            raise ValueError("it is neither PEM, nor PKCS #12 without a password") from error
        chain = [first, *rest] if first else rest
    if key is None:
        raise ValueError("it has no private key without a password")
    chain.sort(key=lambda one: one.public_key() != key.public_key())
    if not chain or chain[0].public_key() != key.public_key():
        raise ValueError("it has no certificate for its private key")
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return b"".join([*(one.public_bytes(pem) for one in chain), secret]).decode()


def seal(work: Work, listener: Ref) -> bytes | None:
    """Return the certificates that a listener names, of those it had and those just `fetched`."""
    known = unseal(work, listener) | listener.get("fetched", {})
    kept = {reference: known[reference] for reference in references(listener)}
    return work.sealer.seal(json.dumps(kept).encode(), listener["id"].encode()) if kept else None


def unseal(work: Work, listener: Ref) -> dict[str, str]:
    """Return the certificates of a listener by their references, the default one first."""
    sealed = listener.get("sealed_certificates")
    return json.loads(work.sealer.open(sealed, listener["id"].encode())) if sealed else {}
