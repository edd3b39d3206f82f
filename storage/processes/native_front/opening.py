"""Assembles a worker's native front."""

from __future__ import annotations

from typing import Final

import trio

from atoll.access_log import SLOW_S, AccessLog
from atoll.config import LogSettings, ServerSettings
from atoll.crypto.node_tls import NodesSettings
from atoll.http.transport import Secure
from atoll.log import get_logger
from atoll.metrics.table import LATENCY_BOUNDS_S
from atoll.roles import RoleContext
from native.front import Front, Outcome, Tally, header_lines
from native.https import Https
from native.store import Status, is_supported
from storage.metrics import NATIVE_READS
from storage.model.container import ContainerRecord
from storage.node.native_reads import NativeReads
from storage.node.node import Node
from storage.processes.front import RESERVED_SEGMENTS
from storage.processes.native_front.fast_path import NativeFastPath
from storage.processes.native_front.table import NativeGrants
from storage.rpc.tls import native_tls
from storage.s3.grants.granter import Granter
from storage.s3.ids import RequestIds
from storage.s3.settings import S3Settings

OUTCOME_LABELS: Final = {
    # Requests with other methods are no reads.
    **{int(one): one.name.lower() for one in Outcome if one not in (Outcome.METHOD, Outcome.STORE)},
    **{Outcome.STORE + one: one.name.lower() for one in Status if one >= Status.ABSENT},
}


log = get_logger()


class NativeFront:
    """The parts of a worker's native front; see `open_native_front`.

    Attributes:
        fast_path: its interface to the HTTP server.
        channels: accepts the native reads of other nodes.
    """

    def __init__(
        self, context: RoleContext, node: Node, ids: RequestIds, access_log: AccessLog
    ) -> None:
        config = context.config
        self._reader = NativeReads(node, native_tls(config[NodesSettings], context.world.clock))
        self._front = Front(
            self._reader.handle,
            headers=header_lines(ids.headers),
            id_prefix=ids.draw_prefix().encode("ascii"),
            reserved=RESERVED_SEGMENTS,
            process=access_log.process if config[LogSettings].access else "",
            logs_json=access_log.as_json,
            slow_s=SLOW_S,
            bounds_s=LATENCY_BOUNDS_S,
            log=access_log.add_lines,
        )
        self._grants = NativeGrants(self._front)
        self._outcomes = context.metrics.counter(NATIVE_READS)
        self.fast_path = NativeFastPath(self._front, self._reader, self._grants, _secure(context))
        self.channels = self._reader.channels

    async def run(self, granter: Granter) -> None:
        """Keep the front's grants and its view of the store current, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._reader.run)
            nursery.start_soon(granter.run, self._grants)

    def collect(self) -> list[tuple[ContainerRecord, Tally]]:
        """Update the front's metric, and return what it has served since the last call."""
        counts = self._front.outcomes()
        for outcome, label in OUTCOME_LABELS.items():
            if counts[outcome]:
                self._outcomes[(label,)] = counts[outcome]
        if self.fast_path.skipped:
            self._outcomes[("skipped",)] = self.fast_path.skipped
        return self._grants.collect()


def open_native_front(
    context: RoleContext, node: Node, ids: RequestIds, access_log: AccessLog
) -> NativeFront | None:
    """Return a worker's native front; None if it is turned off, or cannot work here.

    Args:
        ids: those of the S3 API in the same process.

    Raises:
        RefusedError: a certificate cannot be used.
    """
    if not context.config[S3Settings].native_reads:
        return None
    if not is_supported():
        log.warning("cannot use the installed lmdb and xxhash from C; Python serves all reads")
        return None
    try:
        return NativeFront(context, node, ids, access_log)
    except OSError as error:
        log.warning("cannot open the native front; Python serves all reads", reason=str(error))
        return None


def _secure(context: RoleContext) -> Secure | None:
    server = context.config[ServerSettings]
    if server.tls_certificate is None or server.tls_key is None:
        return None
    return Https(server.tls_certificate, server.tls_key, context.world.clock).secure
