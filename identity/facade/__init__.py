"""The running identity service, and what other services may ask of it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from atoll.aws.principal import Access, tag_keys
from atoll.crypto.cluster_secret import Secret
from atoll.failures import ForbiddenError, NotFoundError, UnauthenticatedError, UnavailableError
from atoll.guest_access import SERVICES_HOST
from atoll.object_store import ObjectStore, Reader
from atoll.policy import Caller
from atoll.saga import Sagas
from atoll.sql import Database, DatabaseSettings, open_database
from atoll.world import World
from identity.credentials.fixed_users import FixedUsers
from identity.credentials.sign_in_codes import SignInCodes
from identity.credentials.signers import KeySources, caller_of_session
from identity.driver.loader import Directories
from identity.model import SCHEMA
from identity.protocol import AccessKey, Delegation
from identity.rbac.roles import PROJECT
from identity.roster.file import RosterFile
from identity.roster.folder import IdentityFolder
from identity.service import access_keys, limits, login, operators, projects, trusts
from identity.service.methods import Proof
from identity.service.scopes import Scope
from identity.service.transaction import Transaction
from identity.settings import IdentitySettings
from identity.tokens.claim import Claim
from storage.data_folder import StorageFolder
from storage.proxy.agreement.lease_notice import LeaseNotice

if TYPE_CHECKING:
    from storage.services.iam import Iam, IamRole

GRANT_SESSION_S = 3600
"""The duration of a session with which a service acts for a principal."""
CATCH_UP_INTERVAL_S = 0.5
"""How soon the roster gets changes by other processes.

Changes by this process take effect at once.
"""


class Identity(KeySources):
    """The identity service. Its methods do not authorize: the calling service does that.

    The quota methods take the catalog type of the service that declares the quotas, such as
    "compute", and map resource names to limits.

    Attributes:
        sagas: runs changes of several steps.
        guest_catalog: a URL in the catalog → the URL that guests use instead.
    """

    def __init__(
        self,
        database: Database,
        roster: RosterFile,
        secret: Secret,
        settings: IdentitySettings,
        world: World,
        directories: Directories,
        sagas: Sagas,
        fixed_users: FixedUsers,
    ) -> None:
        super().__init__(database, roster, secret, settings, world, directories)
        self.sagas = sagas
        self.fixed_users = fixed_users
        self.iam = _no_iam
        self.guest_catalog: Mapping[str, str] = {}
        self.node_catalog: Callable[[str], Mapping[str, str]] = lambda _host: {}

    def catalog_urls(self, host: str) -> Mapping[str, str]:
        """Return the catalog's URLs to replace for a client that sent this `Host` header."""
        return self.guest_catalog if host == SERVICES_HOST else self.node_catalog(host)

    async def quotas(self, type_: str, project_id: str) -> dict[str, int]:
        """Return a project's quotas; the defaults where it has none of its own."""
        return await self.read(limits.of_project, type_, project_id)

    async def set_quotas(
        self, type_: str, project_id: str, quotas: Mapping[str, int], *, register: bool = False
    ) -> None:
        """Set a project's own quotas, all or none.

        Args:
            register: whether to register unknown resources first, as unlimited by default.

        Raises:
            InvalidError: the project does not exist.
            ForbiddenError: a resource is not registered.
        """

        def run(tx: Transaction) -> None:
            if register:
                limits.declare(tx, type_, dict.fromkeys(quotas, -1))
            limits.set_of_project(tx, type_, project_id, quotas)

        await self.write(run)

    async def reset_quotas(self, type_: str, project_id: str) -> None:
        """Delete a project's own quotas, so that the defaults apply again."""
        await self.write(limits.reset_project, type_, project_id)

    async def set_default_quotas(self, type_: str, quotas: Mapping[str, int]) -> None:
        """Set the quotas of all projects that have none of their own."""
        await self.write(limits.set_defaults, type_, quotas)

    async def projects_with_quotas(self, resources: Collection[str]) -> set[str]:
        """Return the ids of the projects that have their own quota for one of the resources."""
        return {
            limit["project_id"]
            for limit in await self.read(limits.list_all)
            if limit["project_id"] and limit["resource_name"] in resources
        }

    async def check_project(self, project_id: str) -> None:
        """Raise `NotFoundError` unless a project exists."""
        await self.read(projects.get, project_id)

    async def check_object_read(
        self, store: ObjectStore, caller: Caller, bucket: str, names: Sequence[str]
    ) -> None:
        """Check that a service may read objects of the caller's project on the caller's behalf.

        Raises:
            ForbiddenError: the caller has none of the store's roles, or the bucket's policy denies.
        """
        settings, roles = self.settings, {role.lower() for role in caller.roles}
        is_owner = self._owns_account(caller)
        if not is_owner and roles.isdisjoint(map(str.lower, settings.reader_roles)):
            needed = ", ".join((*settings.operator_roles, *settings.reader_roles))
            raise ForbiddenError(f"Reading the bucket {bucket} requires one of the roles {needed}.")
        reader = Reader(project_id=caller.project_id, user_id=caller.user_id, is_owner=is_owner)
        if (principal := caller.principal) is not None:
            caller.authorize(*(Access("s3:GetObject", f"arn:aws:s3:::{bucket}/{n}") for n in names))
            reader = replace(
                reader,
                is_owner=False,
                arn=principal.arn,
                role_arn=principal.role_arn,
                principal=principal,
            )
        await store.check_policy(reader, bucket, names)

    def check_pass_role(self, caller: Caller, role: IamRole, service: str, for_arn: str) -> None:
        """Raise ForbiddenError unless the caller may give a role to a service (iam:PassRole).

        Args:
            service: such as "ec2.amazonaws.com".
            for_arn: the resource for which the service will use the role.
        """
        if not self._owns_account(caller):
            needed = ", ".join(self.settings.operator_roles)
            raise ForbiddenError(f"Passing {role.arn} requires one of the roles {needed}.")
        keys = {
            "iam:passedtoservice": (service,),
            "iam:associatedresourcearn": (for_arn,),
            **tag_keys("aws:resourcetag/", role.role.tags),
            **tag_keys("iam:resourcetag/", role.role.tags),
        }
        caller.authorize(Access("iam:PassRole", role.arn, keys))

    async def caller_of_grant(self, grant: str, service: str) -> Caller:
        """Return the caller with the current rights of a grant, for a request to a service.

        Raises:
            ForbiddenError: the grant's user or role is gone.
        """
        session = (await self.iam()).credentials(grant, GRANT_SESSION_S)
        try:
            return await caller_of_session(self, session, service)
        except UnauthenticatedError as error:
            raise ForbiddenError("The IAM user or role is no longer valid.") from error

    def _owns_account(self, caller: Caller) -> bool:
        owners = (*self.settings.operator_roles, self.settings.reseller_role)
        return not {role.lower() for role in caller.roles}.isdisjoint(map(str.lower, owners))

    async def project_names(self) -> dict[str, str]:
        """Return the names of all projects by id."""
        return await self.database.read(projects.names)

    async def default_domain_users(self) -> dict[str, str]:
        """Return the ids of the default domain's users by name."""
        users = await self.read(operators.users_of_default_domain)
        return {user["name"]: user["id"] for user in users}

    async def create_trust(self, delegation: Delegation, roles: Collection[str]) -> str:
        """Create a trust from a user to themselves with the named roles; return its id.

        A service uses it to act for the user after the user's token has expired.

        Raises:
            ForbiddenError: no role is given.
        """
        attributes = {
            "trustor_user_id": delegation.user_id,
            "trustee_user_id": delegation.user_id,
            "project_id": delegation.project_id,
            "impersonation": True,
            "roles": [{"name": name} for name in sorted(roles)],
        }
        return str((await self.write(trusts.create, attributes, ""))["id"])

    async def delete_trust(self, user_id: str, trust_id: str) -> None:
        """Delete a trust and the user's access keys that depend on it; idempotent."""

        def run(tx: Transaction) -> None:
            for key in access_keys.keys_of(tx, user_id):
                if key.delegation_id == trust_id:
                    access_keys.remove(tx, access_keys.credential_id(key.access))
            with suppress(NotFoundError):
                trusts.delete(tx, trust_id)

        await self.write(run)

    def issue_token(self, delegation: Delegation) -> str:
        """Return a new project-scoped token with delegated rights.

        Raises:
            UnknownCallerError: the user, the delegation or its roles are gone.
        """
        user_id, project_id, trust_id, credential_id = delegation
        proof = Proof(user_id, ("token",), application_credential_id=credential_id)
        return login.issue(self, proof, Scope(PROJECT + project_id, trust_id)).token

    async def access_key(self, delegation: Delegation) -> AccessKey:
        """Return the access key of a delegation, and create it on first use."""
        user_id, project_id, trust_id, credential_id = delegation
        delegation_id = trust_id or credential_id

        def find(tx: Transaction) -> AccessKey | None:
            for key in access_keys.keys_of(tx, user_id):
                if (key.delegation_id, key.project_id) == (delegation_id, project_id):
                    return key
            return None

        def run(tx: Transaction) -> AccessKey:
            return find(tx) or access_keys.create_key(tx, user_id, project_id, delegation_id)

        found = await self.read(find)  # a write needs the store
        key: AccessKey = await self.write(run) if found is None else found
        await self.publish()  # another request or process may have created it just now
        return key


async def _no_iam() -> Iam:
    raise UnavailableError("IAM's data is in the store, which this process cannot reach.")


def delegation_of(caller: Caller) -> Delegation | None:
    """Return the rights of a caller's token; None for an OAuth consumer, who cannot delegate."""
    claim = caller.facts.get("claim")
    if not isinstance(claim, Claim) or claim.access_token_id:
        return None
    return Delegation(
        claim.user_id, caller.project_id, claim.trust_id, claim.application_credential_id
    )


async def read_project_names(
    settings: DatabaseSettings, data: Path, world: World
) -> dict[str, str]:
    """Return the names of all projects by id, for commands that run without the service.

    Raises:
        DatabaseError: the database does not answer.
    """
    async with open_database(SCHEMA, settings, data, world) as database:
        return await database.read(projects.names)


@asynccontextmanager
async def open_identity(
    database: Database,
    data: Path,
    secret: Secret,
    settings: IdentitySettings,
    world: World,
    sagas: Sagas,
) -> AsyncIterator[Identity]:
    """Open identity. Its roster is up to date when this returns.

    Raises:
        RosterError: the roster cannot be written.
        DatabaseError: the database cannot answer.
    """
    folder = IdentityFolder(data).roster
    world.disk.make_folder(folder)
    roster = RosterFile(folder, is_writer=True)
    directories = Directories(data, world.clock)
    try:
        roster.free_readers()
        await directories.import_old_directory(database, world.disk)
        users = FixedUsers(StorageFolder(data).users, world)
        identity = Identity(database, roster, secret, settings, world, directories, sagas, users)
        identity.sign_in_codes = SignInCodes(data, world)
        identity.lease_notice = LeaseNotice(world, IdentityFolder(data).leases)
        await identity.publish()
        yield identity
    finally:
        directories.close()
        roster.close()
