"""Finds the credentials of the store and of the services that `atoll.exposures` describes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Final

import trio

from atoll.config import Config
from atoll.control.agents import has_bus, open_agent_bus
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.exposures import ADDRESS, ROLE, Exposure
from atoll.failures import Failure
from atoll.supervisor.answer import wake_roles
from atoll.supervisor.lock import holder
from atoll.together import together
from storage.administration.calls import ask_own
from storage.auth.access_keys import AccessKeys
from storage.duties.failures import EXPECTED
from storage.importer.catalog import Catalog as Imports
from storage.model.listing import Query
from storage.model.metadata import Metadata, visible
from storage.model.reserved import SYSTEM_ACCOUNT, VOLUMES, is_reserved
from storage.node.key_delivery import primary_folder
from storage.node.running import Running
from storage.s3.encryption.keyring import CLUSTER_KEY, read_key_file
from storage.s3.iam.store import DirectoryStore
from storage.s3.replication.targets import stored_arns
from storage.s3.settings import S3Settings
from storage.sites.change_feed import ChangeFeed
from storage.sites.credentials import PROJECT, read_credentials
from storage.sites.settings_report import SECRET_SUFFIXES
from storage.sites.site import Site
from storage.volume.catalog.catalog import Catalog
from storage.volume.errors import ERRORS
from storage.volume.hosting.objects import StoreObjects
from storage.volume.offsite.catalog import OffsiteCatalog

DEADLINE_S: Final = 300.0
SERVICES_DEADLINE_S: Final = 30.0
_FAILURES: Final = (*EXPECTED, *ERRORS, OperatorError, Failure)
_Source = Callable[[Running], Awaitable[list[Exposure]]]


async def find_exposures(running: Running) -> tuple[list[Exposure], list[str]]:
    """Return the credentials, and why some may be missing. An outage must not stop a rotation."""
    exposures: list[Exposure] = []
    gaps: list[str] = []
    top = DataFolder(primary_folder(running.data))  # its flags choose services and key file
    try:
        answer = await ask_own(running, "config", top if holder(top.lock) is not None else None)
        running = replace(running, config=Config(answer["settings"]))
    except OperatorError as error:
        gaps.append(f"settings: {error}")

    async def collect(subject: str, source: _Source) -> None:
        try:
            with trio.fail_after(DEADLINE_S):
                exposures.extend(await source(running))
        except _FAILURES as error:
            gaps.append(f"{subject}: {str(error) or f'not listed within {DEADLINE_S:g} s'}")

    async with together() as nursery:
        for subject, source in _SOURCES.items():
            nursery.start_soon(collect, subject, source)
    return sorted(exposures), sorted(gaps)


async def _master_keys(running: Running) -> list[Exposure]:
    path, world = running.config[S3Settings].kms_key_file, running.world
    kms = await world.threads.run(read_key_file, path, world) if path else {}
    return [Exposure("master key", name) for name in (CLUSTER_KEY, *kms)]


async def _access_keys(running: Running) -> list[Exposure]:
    site = Site.of(running.node)
    users, directories = site.users(), DirectoryStore(site.store)
    exposures = [Exposure("users.toml", name) for name in users]
    keys = await AccessKeys(site.store, users, site.secret, running.world).keys()
    exposures += [
        Exposure("access key", f"{key.access_key} of {key.user}") for key in keys if key.created
    ]
    for account in await directories.accounts():
        for user, key in (await directories.get(account)).directory.held_keys():
            exposures.append(Exposure("IAM key", f"{key.id} of {user} in {account}"))
    return exposures


async def _swift_keys(running: Running) -> list[Exposure]:
    store, exposures = running.node.store, list[Exposure]()

    def add(path: str, metadata: Metadata) -> None:
        headers = (header for header in visible(metadata) if header.endswith(SECRET_SUFFIXES))
        exposures.extend(Exposure("Swift key", f"{header} of {path}") for header in headers)

    for name in await ChangeFeed(Site.of(running.node)).accounts():
        if is_reserved(name) or (account := await store.account_record(name)) is None:
            continue
        add(name, account.metadata)
        query = Query()
        while page := await store.list_containers(name, query):
            for entry in page:
                if container := await store.container(name, entry.name):
                    add(f"{name}/{entry.name}", container.metadata)
            query = Query(marker=page[-1].name)
    return exposures


async def _volumes(running: Running) -> list[Exposure]:
    node, world = running.node, running.world
    if await node.store.container(SYSTEM_ACCOUNT, VOLUMES) is None:
        return []
    targets = await OffsiteCatalog.of_node(world, node).targets.names()
    exposures = [Exposure("remote key", f"off-site target {name}") for name in targets]
    registers = Catalog(StoreObjects(node, VOLUMES), world.random).registers
    for name in await registers.names():
        register = await registers.get(name)
        exposures += [
            Exposure("export", f"{attachment.name} of volume {name}")
            for attachment in (register.attachments if register else ())
            if attachment.is_remote  # the others work only on a member's Unix socket
        ]
    return exposures


async def _remote_keys(running: Running) -> list[Exposure]:
    store = running.node.store
    names = [f"replication target {arn}" for arn in await stored_arns(store)]
    names += [f"import {job.name}" for job in await Imports(store).imports()]
    inherited = await read_credentials(Site.of(running.node))
    names += [
        f"{row.kind} {row.name} of the other site" for row in inherited if row.kind != PROJECT
    ]
    return [Exposure("remote key", name) for name in names]


async def _services(running: Running) -> list[Exposure]:
    node = running.config, primary_folder(running.data), running.world
    if not has_bus(*node):
        return []
    await wake_roles(running.world.network, DataFolder(running.data))
    try:
        async with open_agent_bus(ROLE, *node) as bus:
            reply = await bus.call(ADDRESS, {}, deadline_s=SERVICES_DEADLINE_S)
    except ExceptionGroup as errors:  # of the bus's nursery
        raise errors.exceptions[0] from None
    rest = [Exposure("unlisted", f"{reply['omitted']} more of the services")]
    return [Exposure(*row) for row in reply["exposures"]] + (rest if reply["omitted"] else [])


_SOURCES: Final[Mapping[str, _Source]] = {
    "master keys": _master_keys,
    "access keys": _access_keys,
    "Swift keys": _swift_keys,
    "volumes": _volumes,
    "remote keys": _remote_keys,
    "services": _services,
}
