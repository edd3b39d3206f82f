"""Uses the compiled modules of the data path, if they were compiled from the current sources.

`tools/compile.py` compiles these typed modules with mypyc into extension modules beside their
sources, and stamps them with a checksum of every source. Python prefers an extension module to a
source file. So `choose` ignores all extension modules unless every source still matches the stamp;
otherwise outdated code would run. Interpreted modules behave the same, and take up to one and a
half times the CPU time.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import ModuleType
from zlib import crc32

MODULES = (
    "atoll.access_log",
    "atoll.aws.sigv4",
    "atoll.branch",
    "atoll.cohort",
    "atoll.fairness.shares",
    "atoll.http.admission",
    "atoll.http.burst",
    "atoll.http.chunked",
    "atoll.http.connection",
    "atoll.http.deadlines",
    "atoll.http.exchange",
    "atoll.http.head",
    "atoll.http.parser",
    "atoll.http.plain_head",
    "atoll.http.poller",
    "atoll.http.response",
    "atoll.http.service",
    "atoll.http.transport",
    "atoll.http.wire",
    "atoll.metrics.hot",
    "atoll.waits",
    "atoll.world.wall",
    "storage.account.server",
    "storage.auth.access_keys",
    "storage.auth.authenticator",
    "storage.auth.chain",
    "storage.auth.keys",
    "storage.auth.static_users",
    "storage.auth.tokens",
    "storage.container.server",
    "storage.container.stretch",
    "storage.device.change_log",
    "storage.device.checkpoints",
    "storage.device.journal",
    "storage.device.lmdb_index",
    "storage.device.pack_appender",
    "storage.device.pack_format",
    "storage.device.pack_index",
    "storage.device.packed_snapshot",
    "storage.device.payload",
    "storage.device.tails",
    "storage.device.timing",
    "storage.device.transaction",
    "storage.model.account",
    "storage.model.activity",
    "storage.model.attachments",
    "storage.model.checksum",
    "storage.model.container",
    "storage.model.dates",
    "storage.model.due",
    "storage.model.event",
    "storage.model.header_text",
    "storage.model.imports",
    "storage.model.index",
    "storage.model.latency",
    "storage.model.lineage",
    "storage.model.link",
    "storage.model.listing",
    "storage.model.lock",
    "storage.model.metadata",
    "storage.model.mutation",
    "storage.model.mutation_wire",
    "storage.model.object",
    "storage.model.packers",
    "storage.model.paging",
    "storage.model.path",
    "storage.model.quotas",
    "storage.model.reserved",
    "storage.model.row",
    "storage.model.sites",
    "storage.model.sparse_rows",
    "storage.model.stragglers",
    "storage.model.sums",
    "storage.model.swift_times",
    "storage.model.tiers",
    "storage.model.timestamp",
    "storage.model.tuples",
    "storage.model.version_rows",
    "storage.model.versions",
    "storage.object.effects",
    "storage.object.fragment_server",
    "storage.object.server",
    "storage.object.stretch",
    "storage.placement.epochs",
    "storage.placement.voters",
    "storage.processes.front",
    "storage.processes.worker",
    "storage.proxy.agreement.backlog",
    "storage.proxy.agreement.ballots",
    "storage.proxy.agreement.batching",
    "storage.proxy.agreement.busy_leases",
    "storage.proxy.agreement.coalescing",
    "storage.proxy.agreement.commits",
    "storage.proxy.agreement.container_registers",
    "storage.proxy.agreement.hedging",
    "storage.proxy.agreement.key_locks",
    "storage.proxy.agreement.leases",
    "storage.proxy.agreement.name",
    "storage.proxy.agreement.quorum",
    "storage.proxy.agreement.request_scope",
    "storage.proxy.agreement.voters",
    "storage.proxy.agreement.write_leases",
    "storage.proxy.erasure.codec",
    "storage.proxy.erasure.striping",
    "storage.proxy.listings.accounts",
    "storage.proxy.listings.containers",
    "storage.proxy.listings.listings",
    "storage.proxy.listings.merging",
    "storage.proxy.objects.deletions",
    "storage.proxy.objects.grafts",
    "storage.proxy.objects.mass_deletion",
    "storage.proxy.objects.objects",
    "storage.proxy.objects.put",
    "storage.proxy.objects.stored",
    "storage.proxy.payloads.copies",
    "storage.proxy.payloads.fanout",
    "storage.proxy.payloads.hashing",
    "storage.proxy.payloads.packed_copies",
    "storage.proxy.payloads.upload",
    "storage.proxy.policy_moves",
    "storage.proxy.quotas.quotas",
    "storage.proxy.quotas.usage",
    "storage.proxy.registers.agreement",
    "storage.proxy.registers.late_rows",
    "storage.proxy.registers.owed_rows",
    "storage.proxy.registers.read_repair",
    "storage.proxy.registers.recorder",
    "storage.proxy.registers.registers",
    "storage.proxy.registers.rows",
    "storage.proxy.registers.writes",
    "storage.proxy.store",
    "storage.replica.decoding",
    "storage.replica.fragment_upload",
    "storage.replica.latencies",
    "storage.replica.local",
    "storage.replica.local_files",
    "storage.replica.page_cache",
    "storage.replica.reads",
    "storage.rpc.block_sums",
    "storage.rpc.connection",
    "storage.rpc.handshake",
    "storage.rpc.hello",
    "storage.rpc.message",
    "storage.rpc.peer",
    "storage.rpc.remote",
    "storage.rpc.remote_payload",
    "storage.rpc.remote_upload",
    "storage.rpc.served_payloads",
    "storage.rpc.server",
    "storage.rpc.service",
    "storage.rpc.session",
    "storage.rpc.wire",
    "storage.s3.access.authentication",
    "storage.s3.access.authorization",
    "storage.s3.access.decision",
    "storage.s3.access.gate",
    "storage.s3.access.granting",
    "storage.s3.access.owner",
    "storage.s3.access.write_grants",
    "storage.s3.access_logs.gatherer",
    "storage.s3.addressing",
    "storage.s3.app",
    "storage.s3.attributes.headers",
    "storage.s3.attributes.metadata",
    "storage.s3.attributes.new",
    "storage.s3.attributes.retention",
    "storage.s3.attributes.versions",
    "storage.s3.body",
    "storage.s3.configuration",
    "storage.s3.encryption.asked",
    "storage.s3.encryption.customer",
    "storage.s3.extensions",
    "storage.s3.iam.principals",
    "storage.s3.ids",
    "storage.s3.integrity",
    "storage.s3.lifecycle.expiration",
    "storage.s3.listing",
    "storage.s3.names",
    "storage.s3.objects.conditions",
    "storage.s3.objects.delete",
    "storage.s3.objects.encryption",
    "storage.s3.objects.finding",
    "storage.s3.objects.parts",
    "storage.s3.objects.ranges",
    "storage.s3.objects.read",
    "storage.s3.objects.uploading",
    "storage.s3.objects.write",
    "storage.s3.parameters",
    "storage.s3.prefetch",
    "storage.s3.replication.pending",
    "storage.s3.replication.receiving",
    "storage.s3.request",
    "storage.s3.response",
    "storage.s3.routes",
    "storage.s3.signing.chunked",
    "storage.s3.signing.payload",
    "storage.s3.signing.request",
    "storage.s3.signing.scheme",
    "storage.s3.signing.times",
    "storage.s3.signing.v4",
    "storage.s3.signing.v4_reader",
    "storage.simulation.linearizability",
    "storage.simulation.models",
    "storage.simulation.network",
    "storage.swift.access.acl",
    "storage.swift.access.authorization",
    "storage.swift.access.gate",
    "storage.swift.app",
    "storage.swift.body",
    "storage.swift.bulk.tar",
    "storage.swift.bulk.upload",
    "storage.swift.changes",
    "storage.swift.conditions",
    "storage.swift.metadata",
    "storage.swift.objects",
    "storage.swift.operator.read_only",
    "storage.swift.operator.view",
    "storage.swift.ranges",
    "storage.swift.request",
    "storage.swift.response",
    "storage.swift.target",
    "storage.swift.versions.location",
    "storage.swift.writes",
    "storage.traffic",
    "storage.writer.client",
    "storage.writer.early_writes",
    "storage.writer.frame",
    "storage.writer.outgoing",
    "storage.writer.servers",
    "storage.writer.service",
    "storage.writer.writer",
)
"""The compiled modules: those that every request uses, and the hot paths of the simulation.

Start-up code, tools and the rest would gain nothing.
"""

ROOT = Path(__file__).parents[1]
STAMP = ROOT / "atoll" / "compiled.stamp"
INTERPRETED = "ATOLL_INTERPRETED"
"""An environment variable: if it is set and not empty, the sources are interpreted."""
UNOPTIMIZED = "\nunoptimized"
"""Ends the stamp of the build of `make test-full`, so that an optimized build replaces it."""


def source_of(module: str) -> Path:
    """Return the path of a module's source."""
    return ROOT / (module.replace(".", "/") + ".py")


def stamp() -> str:
    """Return a fingerprint of this Python version and of the current sources.

    Raises:
        FileNotFoundError: a source is missing.
    """
    states = [crc32(source_of(module).read_bytes()) for module in MODULES]  # wheels keep no times
    return repr((sys.implementation.cache_tag, MODULES, states))


def is_current() -> bool:
    """Tell whether there are compiled modules that match the current sources."""
    try:
        return STAMP.read_text().partition("\n")[0] == stamp()  # the rest describes the build
    except FileNotFoundError:
        return False


def build_kind(is_compiled: bool) -> str:
    """Return "optimized", "unoptimized", "missing" or "disabled", given the result of `choose`."""
    if not is_compiled:
        return "disabled" if os.environ.get(INTERPRETED) else "missing"
    try:
        return "unoptimized" if STAMP.read_text().endswith(UNOPTIMIZED) else "optimized"
    except FileNotFoundError:  # a compilation has just started
        return "missing"


class _SourceFinder:
    """Finds the source files of the listed modules, and ignores extension modules beside them."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name not in MODULES:
            return None
        source = str(source_of(name))
        # pytest imports Atoll into other projects, which may have their own package `storage`.
        if path and os.path.realpath(source_of(name).parent) not in map(os.path.realpath, path):
            return None
        spec = ModuleSpec(name, SourceFileLoader(name, source), origin=source)
        spec.has_location = True
        return spec


def choose() -> bool:
    """Have the listed modules loaded compiled if that is safe, and interpreted otherwise.

    Call it once, before any of them is imported.

    Returns:
        Whether they are loaded compiled.
    """
    if not os.environ.get(INTERPRETED) and is_current():
        return True
    sys.meta_path.insert(0, _SourceFinder)
    return False
