"""TLS between nodes: both sides present a certificate that the cluster's own authority signed.

Names in certificates are not checked, because a node is reached by whatever address the rings have.
The handshake inside the TLS connection checks the cluster and the node id instead. So the authority
must sign certificates only for nodes of the cluster. It is the operator's, or the one of
`atoll.crypto.node_certificate`.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from atoll.cluster import Cluster, read_cluster
from atoll.config import Config
from atoll.config.setting import setting
from atoll.crypto.certificates import Certificates, load_authority, load_chain, memory_file
from atoll.data_folder import DataFolder
from atoll.errors import RefusedError
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import Clock, DiskError, World
from atoll.world.tls import TlsContext

RENEWAL_INTERVAL_S = 10.0
"""Short, because a corrected clock can end a certificate's validity at any moment."""

log = get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class NodesSettings:
    """TLS between nodes. Use the same settings on all nodes."""

    tls: bool | None = setting(
        None,
        "Whether nodes use TLS, with certificates that the cluster issues and renews. Defaults to "
        "the choice made by `atoll cluster init`.",
    )
    tls_certificate: Path | None = setting(
        None, "PEM file with your own certificate chain, which enables TLS between nodes."
    )
    tls_key: Path | None = setting(None, "PEM file with the certificate's private key.")
    tls_authority: Path | None = setting(
        None, "PEM file of the certificate authority for nodes. It must sign no other certificates."
    )

    def __post_init__(self) -> None:
        """Check rules between settings.

        Raises:
            ValueError: they contradict each other.
        """
        if self._files and len(self._files) < 3:
            raise ValueError("tls_certificate, tls_key and tls_authority must be set together")
        if self._files and self.tls is False:
            raise ValueError("tls = false contradicts tls_certificate; remove one of them")

    def needs_certificate(self, cluster: Cluster) -> bool:
        """Return whether the cluster must issue a certificate to the node."""
        return not self._files and (cluster.uses_tls if self.tls is None else self.tls)

    @property
    def _files(self) -> list[Path]:
        return [
            one
            for one in (self.tls_certificate, self.tls_key, self.tls_authority)
            if one is not None
        ]

    def client(self, clock: Clock) -> Certificates | None:
        """Return the TLS contexts for connecting to other nodes; None for plain connections.

        Args:
            clock: times the checks for renewed certificates.

        Raises:
            RefusedError: a file cannot be used.
        """
        return self._certificates(client_tls, clock)

    def server(self, clock: Clock) -> Certificates | None:
        """Return the TLS contexts for connections from other nodes; see `client`."""
        return self._certificates(server_tls, clock)

    def _certificates(
        self, make: Callable[[Path, Path, Path], ssl.SSLContext], clock: Clock
    ) -> Certificates | None:
        if not self._files:
            return None
        return Certificates(partial(make, *self._files), self._files, clock)


def with_node_certificate(config: Config, data: Path, world: World) -> Config:
    """Return settings that name the node's certificate, if the cluster issues it; renew that.

    Raises:
        RefusedError: the cluster's file is damaged.
        DiskError: the certificate cannot be written.
    """
    cluster = read_cluster(world.disk, data)
    if cluster is None or not config[NodesSettings].needs_certificate(cluster):
        return config
    renew_certificate(data, world)
    path = DataFolder(data).node_certificate
    names = ("nodes.tls_certificate", "nodes.tls_key", "nodes.tls_authority")
    return config.replace("the cluster", dict.fromkeys(names, path))


def renew_certificate(data: Path, world: World) -> None:
    """Bring the node's certificate up to date. Blocks; raises as `with_node_certificate` does."""
    from atoll.crypto.node_certificate import renew  # cryptography is slow to import

    used = None  # a rotation may overtake us, and its certificate must not stay overwritten
    while (cluster := read_cluster(world.disk, data)) and cluster != used:
        renew(used := cluster, DataFolder(data).node_certificate, world)


async def keep_renewed(config: Config, data: Path, world: World) -> None:
    """Renew the node's certificate until cancelled; return at once if the cluster issues none.

    Args:
        config: what `with_node_certificate` returned.
    """
    path = DataFolder(data).node_certificate
    if config[NodesSettings].tls_certificate != path:
        return
    while True:
        try:
            await world.threads.run(renew_certificate, data, world)
        except (DiskError, OSError, RefusedError) as error:
            log.error("the node's certificate cannot be renewed", reason=str(error))
        await rest(RENEWAL_INTERVAL_S)


def newcomer_tls(settings: NodesSettings, cluster: Cluster, world: World) -> TlsContext | None:
    """Return the context with which a node asks to join; it has no data folder yet."""
    if not settings.needs_certificate(cluster):
        return settings.client(world.clock)
    from atoll.crypto.node_certificate import issue

    with memory_file(issue(cluster, world)) as path:
        return client_tls(path, path, path)


def server_tls(certificate: Path, key: Path, authority: Path) -> ssl.SSLContext:
    """Return the TLS context with which a node accepts connections.

    Args:
        certificate: PEM file with the node's chain.
        key: PEM file with its private key.
        authority: PEM file with the authority that signs the cluster's certificates.

    Raises:
        OSError: a file cannot be read. ssl.SSLError: a file does not contain what it should.
        ValueError: the key is encrypted with a password.
    """
    return _context(ssl.PROTOCOL_TLS_SERVER, certificate, key, authority)


def client_tls(certificate: Path, key: Path, authority: Path) -> ssl.SSLContext:
    """Return the TLS context with which a node connects to others; see `server_tls`."""
    return _context(ssl.PROTOCOL_TLS_CLIENT, certificate, key, authority)


def _context(protocol: int, certificate: Path, key: Path, authority: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    load_chain(context, certificate, key)
    load_authority(context, authority)
    return context
