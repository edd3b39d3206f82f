"""What users need to get started: initial passwords, `clouds.yaml` and the start screen."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from blake3 import blake3

from atoll.aws.regions import Region
from atoll.cluster import secret_of as secret_of
from atoll.config import Config
from atoll.control.addresses import (
    DASHBOARD,
    enabled_services,
    own_authority,
    url_of_administrators,
)
from atoll.control.location import read_node, uses_lease
from atoll.crypto.cluster_secret import (
    ClusterSecret,
    Secret,
    versions_of,
)
from atoll.errors import ConfigError
from atoll.registry import SERVICES
from atoll.roles import Bootstrap, RoleInstance, ScreenLine
from atoll.world import DiskFullError, World
from identity.credentials.sign_in_codes import SignInCodes
from identity.defaults import ADMIN, DEFAULT_DOMAIN_ID, DEMO, NAME, Passwords
from identity.roster.address import auth_url
from identity.roster.folder import IdentityFolder
from identity.settings import IdentitySettings
from storage.processes.bootstrap import write_if_changed
from storage.s3.provision_settings import ProvisionSettings
from storage.s3.settings import S3Settings

_PASSWORD_CONTEXT = "atoll 2026 first password of "  # noqa: S105 - what it is derived for
_PASSWORD_SIZE_BYTES = 18


def first_passwords(secret: Secret) -> Passwords:
    """Return the initial passwords of the first users.

    They are derived from the secret, so that each start can write them to a file again. If a user
    has changed the password through the API, the changed one stays valid. They change at the end
    of a rotation; see `identity.service.key_rotation`.
    """
    version = versions_of(secret).accepted[0]

    def derive(name: str) -> str:
        context = _PASSWORD_CONTEXT + name
        return blake3(version, derive_key_context=context).hexdigest(_PASSWORD_SIZE_BYTES)

    return Passwords(derive("admin"), derive("demo"))


def _passwords(config: Config, data: Path, world: World) -> Passwords:
    """Return the first users' passwords; see `identity.service.provisioned_login`."""
    passwords, key = first_passwords(ClusterSecret(data, world)), config[ProvisionSettings]
    if key.access_key in Passwords._fields:
        return passwords._replace(**{key.access_key: key.secret_key})
    return passwords


def aws_region(config: Config) -> Region:
    """Return the region, with its rule for the other names that AWS's clients use."""
    return config[S3Settings].aws_region


def region(config: Config) -> str:
    """Return the region of all endpoints, including S3's."""
    return config[S3Settings].region


def clouds_file(data: Path) -> Path:
    """Return the path of `clouds.yaml`, which holds the first users' passwords."""
    return IdentityFolder(data).clouds


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Write `clouds.yaml`; without a dashboard, show identity on the start screen."""
    environment = variables(config, data, world)
    if not environment:
        return Bootstrap()
    is_elsewhere = bool(config[IdentitySettings].home)
    if is_elsewhere and NAME in enabled_services(config, SERVICES):
        raise ConfigError(
            "identity", "home", "identity runs here too; start with --services storage"
        )
    secrets = _passwords(config, data, world)
    clouds = {
        "atoll": _cloud(environment, ADMIN, secrets.admin),
        "atoll-demo": _cloud({**environment, "OS_AUTH_URL": auth_url(config)}, DEMO, secrets.demo),
    }
    if "OS_INTERFACE" in environment:
        clouds["atoll"]["interface"] = environment["OS_INTERFACE"]
    if authority := own_authority(config, data):
        for cloud in clouds.values():
            cloud["cacert"] = str(authority)
    text = json.dumps({"clouds": clouds}, indent=2) + "\n"  # JSON is also valid YAML
    write_if_changed(world, clouds_file(data), text.encode())
    screen = []
    if NAME in (names := enabled_services(config, SERVICES)):
        with suppress(DiskFullError):  # a start must not need free space
            world.disk.make_folder(IdentityFolder(data).sign_in_codes)  # before root could
        if DASHBOARD not in names:
            screen.append(ScreenLine("OpenStack", auth_url(config), probe=auth_url(config)))
    follows = is_elsewhere or uses_lease(config, world.disk, data)
    follower = RoleInstance("follower", "follower", may_be_late=True)
    return Bootstrap(instances=(follower,) if follows else (), screen=tuple(screen))


def create_sign_in_code(data: Path, world: World) -> str:
    """Return a code that signs in the first administrator once; raises DiskError."""
    codes = SignInCodes(data, world)
    return codes.create_signed() if read_node(world.disk, data) else codes.create()


def variables(config: Config, data: Path, world: World) -> dict[str, str]:
    """Return the environment variables for OpenStack's clients; empty without identity."""
    url = auth_url(config)
    if not url:
        return {}
    own = url_of_administrators(config)  # where the first user's role is valid
    return {
        "OS_AUTH_URL": f"{own}/{NAME}/v3" if own else url,
        **({"OS_INTERFACE": "admin"} if own else {}),
        "OS_IDENTITY_API_VERSION": "3",
        "OS_USERNAME": ADMIN,
        "OS_PASSWORD": _passwords(config, data, world).admin,
        "OS_USER_DOMAIN_ID": DEFAULT_DOMAIN_ID,
        "OS_PROJECT_NAME": DEMO,
        "OS_PROJECT_DOMAIN_ID": DEFAULT_DOMAIN_ID,
        "OS_REGION_NAME": region(config),
    }


def _cloud(environment: Mapping[str, str], name: str, password: str) -> dict[str, object]:
    """Return one entry of `clouds.yaml`."""
    return {
        "auth": {
            "auth_url": environment["OS_AUTH_URL"],
            "username": name,
            "password": password,
            "user_domain_id": DEFAULT_DOMAIN_ID,
            "project_name": DEMO,
            "project_domain_id": DEFAULT_DOMAIN_ID,
        },
        "identity_api_version": "3",
        "region_name": environment["OS_REGION_NAME"],
    }
