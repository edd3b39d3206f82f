"""The errors of a service's database, and the translation of the drivers' errors into them."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager

from sqlalchemy.exc import DataError, DBAPIError, OperationalError
from sqlalchemy.exc import TimeoutError as PoolTimeoutError

from atoll.failures import InvalidError
from atoll.sql.codes import code_of

# PostgreSQL's serialization_failure and deadlock_detected, and MariaDB's deadlock. The transaction
# that lost may be repeated.
_LOST_RACES = frozenset(("40001", "40P01", "1213"))


class DatabaseError(Exception):
    """The database is at fault: it is unreachable, full or broken. A write may have happened."""


class BusyError(DatabaseError):
    """The transaction could not begin within the deadline. Nothing has changed."""


class ClosedError(DatabaseError):
    """The database was closed before the transaction began. Nothing has changed."""


class RepeatError(Exception):
    """The transaction was rolled back and must run again, for example after it lost a conflict."""


@contextmanager
def translated_errors() -> Iterator[None]:
    """Raise DatabaseError, RepeatError or InvalidError instead of a driver's error."""
    try:
        yield
    except PoolTimeoutError as error:
        raise BusyError(str(error)) from error
    except (DataError, OverflowError) as error:  # a zero byte, or a number over 64 bits
        raise InvalidError("A value cannot be stored: it has the wrong length or form.") from error
    except DBAPIError as error:
        if code_of(error) in _LOST_RACES:
            raise RepeatError from error
        if error.connection_invalidated or isinstance(error, OperationalError):
            raise DatabaseError(str(error.orig)) from error
        raise
    except sqlite3.Error as error:  # from a statement that bypassed SQLAlchemy
        raise DatabaseError(str(error)) from error
