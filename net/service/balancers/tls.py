"""The TLS options of listeners and pools."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from typing import Any

from atoll.json_types import Json
from net.errors import BalancerInvalid
from net.protocol.load_balancers import Tls
from net.service.balancers import certificates
from net.service.transaction import Transaction

_SUITES = ("TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256")
_NEEDS = {
    "crl_container_ref": "ca_tls_container_ref",
    "client_crl_container_ref": "client_ca_tls_container_ref",
    "hsts_include_subdomains": "hsts_max_age",
    "hsts_preload": "hsts_max_age",
}
OF_LISTENERS = (
    *("default_tls_container_ref", "sni_container_refs", "client_ca_tls_container_ref"),
    *("tls_ciphers", "tls_versions", "alpn_protocols", "hsts_max_age"),
)


def checked(tx: Transaction, part: Json) -> Json:
    """Validate a listener's or pool's TLS options, and add its encrypted certificates."""
    for name, needed in _NEEDS.items():
        if part.get(name) and part.get(needed) in (None, ""):
            raise BalancerInvalid(f"{name} needs {needed}")
    verifies_clients = part.get("client_authentication") not in (None, "NONE")
    if verifies_clients and not part.get("client_ca_tls_container_ref"):
        raise BalancerInvalid("client_authentication needs client_ca_tls_container_ref")
    if older := _ciphers(part)[0]:
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).set_ciphers(older)
        except ssl.SSLError as error:
            raise BalancerInvalid(f"'{older}' selects no cipher") from error
    return {**part, "sealed_certificates": certificates.seal(tx, part)}


def tls_of(part: Mapping[str, Any], pems: dict[str, str]) -> Tls:
    """Return the desired TLS state of a listener or pool, given its decrypted certificates."""
    ciphers, suites = _ciphers(part)
    prefix = "client_" if part.get("client_authentication") in ("OPTIONAL", "MANDATORY") else ""
    return Tls(
        ciphers=ciphers or None,
        suites=suites or None,
        versions=tuple(part["tls_versions"]),
        alpn=tuple(part["alpn_protocols"]),
        authority=pems.get(f"{prefix}ca_tls_container_ref"),
        revoked=pems.get(f"{prefix}crl_container_ref"),
        is_optional=part.get("client_authentication") == "OPTIONAL",
    )


def _ciphers(part: Mapping[str, Any]) -> tuple[str, str]:
    """Split Octavia's `tls_ciphers` into the lists for TLS 1.2 and for TLS 1.3."""
    names = [
        name.replace("TLS13", "TLS").replace("-", "_") if name.startswith("TLS13-") else name
        for name in (part.get("tls_ciphers") or "").split(":")
    ]
    older, newer = ([one for one in names if (one in _SUITES) == new] for new in (False, True))
    return ":".join(older), ":".join(newer)
