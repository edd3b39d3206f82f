"""The TCP ports of the process, and the certificate with which it serves other machines."""

from __future__ import annotations

import ipaddress
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from atoll.world import Listener, World, read_file, wall_s
from native.connection import NativeTls

PORTS: Final = range(20_000, 32_000)
"""Below those that Linux gives to outgoing connections."""
ATTEMPTS: Final = 32
VALIDITY: Final = timedelta(days=20 * 365)
AUTHORITY: Final = "ca-cert.pem"
"""As QEMU and libnbd look for it in a folder."""


async def listen(
    world: World, host: str, port: int, memory: Path, *, may_move: bool = True
) -> tuple[Listener, int]:
    """Listen on a port; for 0, on the one that a file remembers, or else on any.

    If the remembered one is taken, it moves to another only if its clients can find that.

    Raises:
        OSError: the port cannot be bound.
    """
    ports = [port] if port else [PORTS[world.random.randrange(len(PORTS))] for _ in range(ATTEMPTS)]
    known = port
    with suppress(FileNotFoundError, ValueError):
        known = port or int(read_file(world.disk, memory, 16))
        ports = [*ports, known] if may_move else [known]
    while True:
        port = ports.pop()
        try:
            listener = await world.network.listen(f"{host}:{port}")
        except OSError:
            if not ports:
                raise
            continue
        if port != known:
            await world.threads.run(world.disk.replace, memory, b"%d\n" % port)
        return listener, port


def server_tls(world: World, folder: Path, host: str) -> NativeTls:
    """Return the certificate for a host; make it at first. Clients get `folder/client`. Blocks."""
    path = folder / f"server-{host}.pem"
    if path.name not in world.disk.entries(folder):
        authority, server = _issue(host, datetime.fromtimestamp(wall_s(world.clock), UTC))
        world.disk.make_folder(folder, ["client"])
        trusted = folder / "client" / AUTHORITY
        with suppress(FileNotFoundError):  # those of the host's earlier names
            authority += read_file(world.disk, trusted, 2**20)
        world.disk.replace(trusted, authority)
        world.disk.replace(path, server)
    return NativeTls(path, path)


def _issue(host: str, now: datetime) -> tuple[bytes, bytes]:
    """Return an authority, whose key is forgotten, and the only certificate and key under it."""
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    signer, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    issuer = x509.Name.from_rfc4514_string(f"CN=Atoll volumes {x509.random_serial_number():x}")

    def sign(
        subject: x509.Name, of: ec.EllipticCurvePrivateKey, extension: x509.ExtensionType
    ) -> bytes:
        serial, since = x509.random_serial_number(), now - timedelta(days=1)
        return (
            x509.CertificateBuilder(issuer, subject, of.public_key(), serial)
            .not_valid_before(since)
            .not_valid_after(since + VALIDITY)
            .add_extension(extension, critical=of is signer)
            .sign(signer, SHA256())
            .public_bytes(Encoding.PEM)
        )

    name: x509.GeneralName
    try:
        name = x509.IPAddress(ipaddress.ip_address(host.strip("[]")))
    except ValueError:
        name = x509.DNSName(host)
    subject = x509.Name.from_rfc4514_string("CN=Atoll node")
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return (
        sign(issuer, signer, x509.BasicConstraints(ca=True, path_length=0)),
        sign(subject, key, x509.SubjectAlternativeName([name])) + secret,
    )
