"""The front doors of a node: both APIs over one engine, and what they have in common."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

import trio

from atoll.aws.settings import AwsApiSettings
from atoll.config import Config, MetricsSettings
from atoll.control.addresses import url_of_dashboard
from atoll.crypto.sealer import UnsealError
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from atoll.http import App, Receive, Scope, Send
from atoll.log import get_logger
from atoll.metrics import exposition
from atoll.metrics import read as read_metric
from atoll.metrics.access import read_access
from atoll.metrics.location import metrics_folder
from atoll.oidc import load_providers
from atoll.oidc.settings import OidcSettings
from atoll.registry import USERS, load
from atoll.roles import RoleContext
from atoll.ticking import rest
from atoll.world import World
from atoll.world.shared_region import SharedRegion
from storage.access_review.actions import AccessReview
from storage.access_review.simulator import Simulator
from storage.auth.access_keys import AccessKeys
from storage.auth.chain import Authenticators, SeveralKeys
from storage.auth.key_usage import KeyUsage
from storage.auth.keys import AccessKey
from storage.auth.static_users import StaticUsers, identity_of
from storage.auth.suspensions import Suspensions
from storage.auth.users_file import User
from storage.data_folder import StorageFolder
from storage.duties.failures import EXPECTED
from storage.importer.fall_through import FallThrough
from storage.metrics import S3_REQUESTS
from storage.minio.app import MinioApp
from storage.minio.cluster import ClusterView
from storage.model.path import PathHasher
from storage.node.node import Node
from storage.node.readiness import Readiness
from storage.node.report import ask_supervisor
from storage.node.site_record import SiteGuard
from storage.processes.front import Front
from storage.processes.relay import Relay
from storage.processes.tenants import Tenants
from storage.proxy.engine import Engine
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.ratelimit.limiter import REGION_BYTES, RateLimiter
from storage.ratelimit.limits import RateLimits
from storage.ratelimit.settings import RateLimitSettings
from storage.s3.access.veto import Veto
from storage.s3.app import S3App
from storage.s3.configuration import Configurations
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.s3.encryption.node_keys import node_keyring
from storage.s3.grants.granter import Granter
from storage.s3.grants.rules import GrantRules
from storage.s3.iam.app import IamApp
from storage.s3.iam.principals import Principals
from storage.s3.iam.store import DirectoryStore
from storage.s3.ids import RequestIds
from storage.s3.provision_settings import ProvisionSettings
from storage.s3.provisioning import provide_buckets
from storage.s3.settings import S3Settings
from storage.settings import StorageSettings
from storage.sites import credentials
from storage.sites.primary import Primary
from storage.sites.site import Site
from storage.swift.app import SwiftApp
from storage.swift.operator.local_view import LocalView
from storage.swift.operator.read_only import ReadOnly
from storage.swift.settings import SwiftSettings
from storage.swift.sync.realms import Realms

SITE_INTERVAL_S, SITE_TIMEOUT_S = 1.0, 3.0
log = get_logger()


class Doors:
    """Answers clients, using the users, keys and realms from the files as last read.

    Attributes:
        app: the application that answers new requests.
        ids: creates the ids of S3's responses.
        grants: gives grants by the same users and settings.
    """

    def __init__(
        self,
        context: RoleContext,
        node: Node,
        usage: KeyUsage | None = None,
        user_sources: Sequence[str] = USERS,
    ) -> None:
        """Open the doors; the files are read again whenever the operator asks for a reload.

        Args:
            node: open.
            usage: None if the keys' last use is not recorded.
            user_sources: import paths of the sources of users besides users.toml.

        Raises:
            OperatorError: a file of users or keys cannot be used.
        """
        self._context = context
        self._node = node
        self._usage = usage
        self.ids = RequestIds(context.world)
        self._inherited: list[credentials.Credential] = []
        self._inherited_id = b""
        self._guard = SiteGuard(node.store)
        node.store.guard = self._guard.check
        secret = node.secret
        self._others = [
            load(path)(context.data, secret, context.config, context.world) for path in user_sources
        ]
        self._rate_limits = _rate_limits(node.store, context, node.cluster.hash_salt)
        self.app, self._s3, self._first_user, self._tenants = self._open()
        conditions = [
            lambda: not node.clock.drift_ms,
            node.store.lease_terms.begin_grants,
            *(source.begin_lease for source in self._others),
        ]
        self.grants = Granter(context.world, node.epochs, conditions, self._record_use)
        self._reset_grants()
        context.reloads.append(self._read_again)

    async def _read_again(self) -> None:
        """Read the files again for new requests. Watches end, because their keys may be gone."""
        former = self._s3.services
        self.app, self._s3, self._first_user, self._tenants = self._open()
        former.superseded.set()
        self._reset_grants()
        await trio.lowlevel.checkpoint()

    def _reset_grants(self) -> None:
        """End all grants. Rate limits and look-ups of hosts must see every request."""
        is_allowed = self._rate_limits is None and isinstance(self.app, Front)
        self.grants.reset(GrantRules(self._s3.services) if is_allowed else None)

    def _record_use(self, key: AccessKey) -> None:
        if self._usage is not None and key.issued_s is None:
            self._usage.record(key.identity.account, key.access_key, "s3")

    async def tenant_of(self, scope: Scope) -> str:
        """Return the account whose share a request uses under overload."""
        return await self._tenants.identify(scope)

    async def follow_site(self, task_status: trio.TaskStatus[None]) -> None:
        """Accept the credentials from other sites, and their changes, until cancelled."""
        await self._read_inherited()
        task_status.started()
        while True:
            await rest(SITE_INTERVAL_S)
            await self._read_inherited()

    async def _read_inherited(self) -> None:
        try:
            with suppress(*EXPECTED), trio.move_on_after(SITE_TIMEOUT_S):
                write_id = await credentials.DOCUMENT.write_id(self._node.store)
                if write_id != self._inherited_id:
                    await self._guard.refresh()
                    self._inherited = await credentials.read_credentials(Site.of(self._node))
                    await self._read_again()
                    self._inherited_id = write_id
        except (OperatorError, UnsealError) as error:
            log.warning("cannot apply another site's credentials; will retry", reason=str(error))

    async def provide_buckets(self) -> None:
        """Create the buckets of `provision.buckets`; raises RefusedError."""
        if buckets := self._context.config[ProvisionSettings].buckets:
            if self._first_user is None:
                raise RefusedError("users.toml has no user who could own the configured buckets")
            await provide_buckets(self._s3.services, identity_of(self._first_user), buckets)

    def _open(self) -> tuple[App, S3App, User | None, Tenants]:
        return _open(
            self._context,
            self._node,
            self._others,
            self._inherited,
            self._rate_limits,
            self._usage,
            self.ids,
        )


def _open(
    context: RoleContext,
    node: Node,
    sources: Sequence[Any],
    from_other_sites: Sequence[credentials.Credential],
    rate_limits: RateLimits | None,
    usage: KeyUsage | None,
    ids: RequestIds,
) -> tuple[App, S3App, User | None, Tenants]:
    """Read the files; return the application, its S3 part, the first user, and the tenants."""
    world, config = context.world, context.config
    swift_settings, s3_settings = _api_settings(config)
    secret, site = node.secret, Site.of(node).with_fixed_users()
    inherited = credentials.Inherited(site, from_other_sites, sources)
    users, others = inherited.users, [inherited, *sources] if from_other_sites else sources
    suspended = Suspensions(others, users.values())
    inherited.issuer = fixed = StaticUsers(users, secret, world.clock, suspended=suspended)
    keyring = node_keyring(world, context.data, config)
    realms = Realms.load(swift_settings.sync_realms_file, swift_settings.sync_cluster)
    node.store.keys = keyring
    node.store.imports = FallThrough(node.store, keyring, secret)
    configurations = Configurations(node.store)
    tokens = Authenticators([fixed, *others])
    swift = SwiftApp(
        node.store,
        tokens,
        swift_settings,
        world,
        Veto(configurations, s3_settings),
        _local_view(context, node),
        rate_limits,
        EncryptionByDefault(configurations, keyring, world),
        realms,
        suspended,
        s3_settings.keep_deleted_days,
    )
    principals, iam = _open_iam(context, node, users, others, suspended, usage)
    s3 = S3App(
        node.store,
        Multipart(world, node.clock, node.store, config[MultipartSettings]),
        principals,
        s3_settings,
        world,
        principals,
        keyring=keyring,
        tokens=others,
        rate_limits=rate_limits,
        accepts_any_class=bool(context.config[AwsApiSettings].substitute_image),
        read_only=ReadOnly(swift_settings) if ReadOnly.is_set(swift_settings) else None,
        stopping=context.stopping,
        epochs=node.epochs,
        ids=ids,
    )
    first, cluster = next(iter(users.values()), None), _cluster_view(context, node)
    front = Front(
        swift,
        s3,
        s3.addressing.bucket_of_host,
        partial(exposition, metrics_folder(config, context.data)),
        swift.claims,
        Relay(iam, config, secret, world, context.data),
        node.clock,
        read_access(config[MetricsSettings], world.disk),
        url_of_dashboard(config),
        s3.control,
        minio=MinioApp(s3, iam, principals.other_keys, cluster, first.account if first else ""),
        volumes=_volume_api(world, node),
        site=Primary(site, sources),
        is_ready=Readiness(node).is_ready,
    )
    return _with_aliases(front, swift_settings, world), s3, first, Tenants(s3, tokens)


def _cluster_view(context: RoleContext, node: Node) -> ClusterView:
    s3_requests = partial(read_metric, metrics_folder(context.config, context.data), S3_REQUESTS)
    return ClusterView(node, ask_supervisor(context.world, DataFolder(context.data)), s3_requests)


def _local_view(context: RoleContext, node: Node) -> LocalView:
    hasher = PathHasher(bytes.fromhex(node.cluster.hash_salt))
    read = partial(read_metric, metrics_folder(context.config, context.data))
    return LocalView(context.world, StorageFolder(context.data), hasher, read)


def _open_iam(
    context: RoleContext,
    node: Node,
    users: Mapping[str, User],
    others: Sequence[Any],
    suspended: Suspensions,
    usage: KeyUsage | None,
) -> tuple[Principals, IamApp]:
    """Return what finds all keys, and IAM with the actions that review access."""
    world, (swift, s3) = context.world, _api_settings(context.config)
    secret = node.secret
    fixed_keys, directories = (
        AccessKeys(node.store, users, secret, world),
        DirectoryStore(node.store),
    )
    keys = SeveralKeys([fixed_keys, *others])
    principals = Principals(keys, users, directories, secret, world, suspended)
    providers = load_providers(context.config[OidcSettings], world)
    simulator = Simulator(node.store, s3, swift, world)
    review = AccessReview(simulator, principals, directories, users, fixed_keys, others, usage)
    return principals, IamApp(
        principals,
        directories,
        users,
        s3,
        world,
        providers,
        tokens=others,
        extensions=review.handlers(),
        usage=usage,
    )


def _volume_api(world: World, node: Node) -> App:
    """Return the volume API. It is imported on first use, because most workers never serve it.

    The import runs in a thread, so that the worker keeps answering meanwhile.
    """
    api: App | None = None
    loading = trio.Lock()

    def load_api() -> App:
        from storage.volume.remote.app import VolumeApi

        return VolumeApi(world, node)

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        nonlocal api
        async with loading:
            if api is None:
                api = await world.threads.run(load_api)
        await api(scope, receive, send)

    return serve


def _api_settings(config: Config) -> tuple[SwiftSettings, S3Settings]:
    """Return the settings of both APIs, with object sizes that the store allows."""
    swift, s3 = config[SwiftSettings], config[S3Settings]
    size_bytes_max = config[StorageSettings].object_size_bytes_max
    return (
        replace(swift, object_size_bytes_max=min(swift.object_size_bytes_max, size_bytes_max)),
        replace(s3, object_size_bytes_max=min(s3.object_size_bytes_max, size_bytes_max)),
    )


def _with_aliases(front: Front, settings: SwiftSettings, world: World) -> App:
    """Look up hosts that may be aliases of storage domains, if the operator has enabled it."""
    if not (settings.storage_domains and settings.cname_lookup_depth):
        return front
    from storage.swift.hosts.cname import CnameLookup, name_servers

    return CnameLookup(front, settings, world.clock, name_servers(settings))


def _rate_limits(engine: Engine, context: RoleContext, salt: str) -> RateLimits | None:
    """Return the rate limits that all workers share, or None if none are set."""
    settings = context.config[RateLimitSettings]
    if not settings.enabled:
        return None
    region = SharedRegion(StorageFolder(context.data).rate_limits, REGION_BYTES)
    limiter = RateLimiter(
        region,
        context.world.clock,
        bytes.fromhex(salt),
        wait_s_max=settings.wait_s_max,
        idle_s_max=settings.idle_s_max,
    )
    return RateLimits(engine, limiter, settings)
