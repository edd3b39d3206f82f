"""The identity service. It authenticates callers for all services of the cloud."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial

from starlette.requests import Request

from atoll.catalog import node_catalog
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.guest_access import STORE, guest_catalog
from atoll.oidc import load_providers
from atoll.oidc.settings import OidcSettings
from atoll.policy import NOBODY, Caller
from atoll.web import CatalogEntry, Duty, Problem, Service, ServiceContext
from identity.api import (
    catalog,
    consumers,
    credentials,
    delegation,
    domain_config,
    endpoint_filter,
    followers,
    grants,
    limits,
    policies,
    projects,
    roles,
    tokens,
    users,
    versions,
)
from identity.api.answers import QUERY_STYLE
from identity.api.deletions import enforcing
from identity.api.permissions import PERMISSIONS
from identity.bootstrap import first_passwords, region
from identity.credentials.callers import caller_of_bearer
from identity.credentials.iam import LazyIam
from identity.credentials.signers import find_signer
from identity.facade import CATCH_UP_INTERVAL_S, Identity, open_identity
from identity.model import SCHEMA
from identity.roster.bearer import RefusedBearerError
from identity.roster.offline import RosterUsers
from identity.service import key_rotation
from identity.service.deletion import DELETE_PROJECT, DeletionContext
from identity.service.first_start import prepare
from identity.service.ldap_refresh import INTERVAL_S, ldap_domains, refresh
from identity.service.provisioned_login import provide_login
from identity.service.restoration import after_restore
from identity.settings import IdentitySettings
from storage.auth import key_usage
from storage.s3.provision_settings import ProvisionSettings
from storage.s3.settings import S3Settings
from storage.services.opening import Accounts

_SUBJECTS = (
    versions,
    tokens,
    projects,
    users,
    roles,
    grants,
    catalog,
    credentials,
    delegation,
    limits,
    endpoint_filter,
    policies,
    domain_config,
    consumers,
    followers,
)
ROUTES = tuple(enforcing(route) for subject in _SUBJECTS for route in subject.ROUTES)


@asynccontextmanager
async def _open(context: ServiceContext) -> AsyncIterator[Identity]:
    """Open identity, and create what every cloud has from its first start."""
    secret, settings = ClusterSecret(context.data, context.world), context.config[IdentitySettings]
    async with open_identity(
        context.database, context.data, secret, settings, context.world, context.sagas
    ) as identity:
        identity.providers = load_providers(context.config[OidcSettings], context.world)
        if isinstance(context.store, Accounts):
            config, world = context.config, context.world
            keys = RosterUsers(context.data, secret, config, world, identity.tokens)
            users, aws_region = identity.fixed_users, config[S3Settings].aws_region
            identity.iam = LazyIam(context.store.engine, users, keys, secret, aws_region, world)
            identity.key_usage = usage = key_usage.KeyUsage(
                context.store.service(key_usage.SERVICE), world.clock
            )
            context.duties.add(
                "identity.key_usage", usage.flush, interval_s=key_usage.FLUSH_INTERVAL_S
            )
        context.sagas.know(DELETE_PROJECT, DeletionContext(identity, context.purge))
        identity.guest_catalog = guest_catalog(context.catalog, context.urls.get(STORE, ""))
        identity.node_catalog = partial(_node_catalog, context)
        where = region(context.config), context.catalog
        await identity.write(prepare, first_passwords(secret), *where, context.quotas)
        if not context.has_slept:  # a changed password lasts until the cloud restarts
            key, random = context.config[ProvisionSettings], context.world.random
            first = first_passwords(secret)
            await provide_login(identity, key.access_key, key.secret_key, first, random)
        rotation = key_rotation.KeyRotation(identity, secret, first_passwords)
        context.duties.add("identity.keys", rotation.run_once, interval_s=key_rotation.INTERVAL_S)
        context.exposures.append(lambda: identity.read(key_rotation.kept_credentials))
        identity.save = context.save_tables
        yield identity


def _node_catalog(context: ServiceContext, host: str) -> Mapping[str, str]:
    """Keep a client on the node that it logged in to, so that it does not depend on this one."""
    node = context.node_urls.get(host)
    return node_catalog(context.catalog, context.urls[STORE], node) if node else {}


async def authenticate(identity: Identity, request: Request, kind: str) -> Caller:
    """Return the caller of a request to a service of some type.

    The request has a token or, if clients of the service sign requests, a signature.

    Raises:
        UnauthenticatedError: the signature is not valid.
    """
    token = request.headers.get("x-auth-token")
    if not token:
        return await find_signer(identity, request, kind)
    await identity.catch_up()
    try:
        claim, bearer = identity.tokens.identify(token, identity.now_s())
    except RefusedBearerError:
        return NOBODY
    return caller_of_bearer(bearer, request.scope, kind, claim)


async def finish_work(identity: Identity) -> bool:
    """Return whether there are no users of an LDAP server, which must be refreshed."""
    return not await identity.read(ldap_domains)


def error_body(problem: Problem) -> Mapping[str, object]:
    """Format an error as Keystone does."""
    error = {"code": problem.status, "message": problem.message, "title": problem.title}
    return {"error": error}


SERVICE: Service[Identity] = Service(
    kind="identity",
    open=_open,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    query_style=QUERY_STYLE,
    schema=SCHEMA,
    after_restore=after_restore,
    catalog=(CatalogEntry("identity", "keystone", "/v3"),),
    duties=(
        Duty("outsiders", refresh, INTERVAL_S),
        Duty("roster", Identity.refresh_roster, CATCH_UP_INTERVAL_S),
    ),
    finish_work=finish_work,
    authenticate=authenticate,
    login_path="/v3",
)
