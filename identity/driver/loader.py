"""Opens the directories of a process: identity's tables, and the domains' own directories."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from functools import cache, partial
from pathlib import Path
from typing import Any

from sqlalchemy import Connection, select

from atoll.crypto.sealer import Sealer
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.sql import Database
from atoll.world import Clock, Disk
from identity.driver.by_domain import DirectoriesByDomain
from identity.driver.interface import Directory, DirectoryError
from identity.driver.kvs_table import KvsTableDirectory, import_lmdb
from identity.driver.ldap.options import LdapOptions
from identity.driver.options import KVS, LDAP, IdentityOptions
from identity.driver.remote import DirectoryQuery, RemoteDirectory
from identity.driver.shadow_users import ShadowActors
from identity.driver.sql import SqlDirectory
from identity.driver.thread_pool import ThreadedDirectory
from identity.driver.values import OptionError, read_options
from identity.model.people import domain_options
from identity.roster.folder import IdentityFolder

log = get_logger(part="identity")


def read_config(connection: Connection, sealer: Sealer, domain_id: str) -> dict[str, Json]:
    """Return a domain's configuration as group → options, including secrets."""
    config: dict[str, Json] = {}
    rows = connection.execute(select(domain_options).where(domain_options.c.domain_id == domain_id))
    for row in rows:
        value = json.loads(sealer.open(row.sealed_value, about_option(domain_id, row.option)))
        config.setdefault(row.group, {})[row.option] = value
    return config


def about_option(domain_id: str, option: str) -> bytes:
    """Return the associated data that ties an encrypted option value to its option and domain."""
    return f"option {option} of domain {domain_id}".encode()


def options_of(connection: Connection, sealer: Sealer, domain_id: str) -> IdentityOptions:
    """Return a domain's `[identity]` options, which select its directory driver."""
    options = read_config(connection, sealer, domain_id).get("identity", {})
    try:
        return read_options(IdentityOptions, options)
    except OptionError:  # stored before options were checked, when they had no effect
        return IdentityOptions()


class Directories:
    """Opens the directories that `identity.service.domain_config` configures.

    Args:
        data: the data folder.
        clock: determines the age of connections to other servers.
    """

    def __init__(self, data: Path, clock: Clock) -> None:
        self._folder = IdentityFolder(data).users
        self._clock = clock
        self._servers: dict[str, tuple[Json, ThreadedDirectory]] = {}

    async def import_old_directory(self, database: Database, disk: Disk) -> None:
        """Move the LMDB directory of an earlier version into the database, if there is one."""
        if disk.entries(self._folder):
            await database.write(import_lmdb, self._folder)
            aside = self._folder.with_name(f"{self._folder.name}.imported")
            if not aside.exists():
                disk.rename(self._folder, aside)

    def open(
        self, connection: Connection, sealer: Sealer, lookup: Callable[[DirectoryQuery], Any]
    ) -> DirectoriesByDomain:
        """Return all users and groups, for one transaction.

        Args:
            sealer: decrypts the domains' configuration.
            lookup: returns another server's answer to a query, or raises `UnansweredError`.
        """
        known, options = ShadowActors(connection), cache(partial(options_of, connection, sealer))
        kvs = KvsTableDirectory(connection)

        def of_domain(domain_id: str) -> Directory | None:
            driver = options(domain_id).driver
            if driver == LDAP:
                return RemoteDirectory(domain_id, known, lookup)
            return kvs if driver == KVS else None

        return DirectoriesByDomain(
            SqlDirectory(connection),
            known,
            of_domain,
            lambda domain_id: options(domain_id).list_limit,
            kvs,
        )

    def close(self, but: Collection[str] = ()) -> None:
        """Close the LDAP connections of all domains except those in `but`."""
        for domain_id in self._servers.keys() - set(but):
            self._servers.pop(domain_id)[1].close()

    def server(self, domain_id: str, config: Json) -> ThreadedDirectory:
        """Return the server of a domain. It keeps its connections until its options change.

        Args:
            config: its options.

        Raises:
            DirectoryError: the options are invalid, because they were stored before options were
                checked.
        """
        from identity.driver.ldap.connection import LdapServers  # slow to import
        from identity.driver.ldap.directory import LdapDirectory

        known = self._servers.get(domain_id)
        if known is not None and known[0] == config:
            return known[1]
        if known is not None:
            known[1].close()
        try:
            options = read_options(LdapOptions, config)
        except OptionError as error:
            log.warning("invalid domain configuration", domain_id=domain_id, reason=str(error))
            raise DirectoryError(f"The directory of domain {domain_id} cannot be used.") from error
        servers = LdapServers(options, self._clock.monotonic_s)
        directory = LdapDirectory(domain_id, options, servers)
        server = ThreadedDirectory(domain_id, directory, options.pool_size)
        self._servers[domain_id] = (config, server)
        return server
