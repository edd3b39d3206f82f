"""People of an LDAP server without a cloud: the server is asked at once, within the transaction."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from sqlalchemy import Connection, create_engine, insert

from atoll.world import real_world
from identity.driver.interface import Directory
from identity.driver.ldap.connection import LdapServers
from identity.driver.ldap.directory import LdapDirectory
from identity.driver.ldap.options import LdapOptions
from identity.driver.remote import DirectoryQuery, RemoteDirectory, translated
from identity.driver.shadow_users import ShadowActors
from identity.driver.values import read_options
from identity.model import SCHEMA
from identity.model.people import projects

DOMAIN = "d"


@contextmanager
def new_tables() -> Iterator[Connection]:
    """Have identity's tables with one domain in them."""
    engine = create_engine("sqlite://")
    with engine.connect() as connection:
        connection.exec_driver_sql("PRAGMA foreign_keys=ON")
        SCHEMA.metadata.create_all(connection)
        connection.execute(insert(projects).values(id=DOMAIN, name=DOMAIN, is_domain=True))
        yield connection
    engine.dispose()


@contextmanager
def remote_people(tables: Connection, given: Mapping[str, object]) -> Iterator[Directory]:
    """Have the people of a server that is configured so."""
    options, known = read_options(LdapOptions, given), ShadowActors(tables)
    server = LdapDirectory(DOMAIN, options, LdapServers(options, real_world().clock.monotonic_s))

    def tell(query: DirectoryQuery) -> Any:
        answer, told = translated(getattr(server, query.method)(*query.arguments))
        known.keep(known.changed(told))
        return answer

    try:
        yield RemoteDirectory(DOMAIN, known, tell)
    finally:
        server.close()
