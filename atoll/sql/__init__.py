"""The tables of a service, in SQLite below the data folder, or in PostgreSQL or MariaDB by URL.

A service declares its tables and its migrations (`Schema`), and receives a `Database`. Its work
there consists of plain functions whose first argument is a SQLAlchemy `Connection`. Each call is
one serializable transaction, in a worker thread:

    def create_user(connection: Connection, name: str) -> str:
        if connection.scalar(select(users.c.id).where(users.c.name == name)):
            raise ConflictError(f"there is a user {name!r}")
        ...

    user_id = await database.write(create_user, "ann")
    user = await database.read(get_user, user_id)
"""

from atoll.config.database import DatabaseSettings
from atoll.sql.database import BusyError, ClosedError, Database, DatabaseError
from atoll.sql.opening import open_database
from atoll.sql.outbox import notify
from atoll.sql.resource import Ref, TableOperations, TableResource
from atoll.sql.schema import Schema

__all__ = [
    "BusyError",
    "ClosedError",
    "Database",
    "DatabaseError",
    "DatabaseSettings",
    "Ref",
    "Schema",
    "TableOperations",
    "TableResource",
    "notify",
    "open_database",
]
