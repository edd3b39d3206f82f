"""What it does: functions of one transaction; they know no HTTP."""

from sqlalchemy import Connection, delete, select

from atoll.sql import Ref, TableResource
from atoll.sql.paging import Rows, read_page
from atoll.web import Page
from tests.atoll.library.model import books, shelves

SHELVES = TableResource("shelf", shelves)
BOOKS = TableResource("book", books)


def find_shelves(connection: Connection, project_id: str, page: Page) -> Rows:
    """Return shelves of a project; whose they are stands at the beginning of their ids."""
    mine = select(shelves).where(shelves.c.id.startswith(f"{project_id}-"))
    return read_page(connection, mine, shelves, page)


def create_book(connection: Connection, ref: Ref) -> Ref:
    """Keep a book; its title is its id."""
    return BOOKS.create(connection, ref | {"id": ref["title"].lower()})


def purge(connection: Connection, project_id: str) -> None:
    """Delete the shelves and books of a project."""
    connection.execute(delete(books).where(books.c.project_id == project_id))
    connection.execute(delete(shelves).where(shelves.c.id.startswith(f"{project_id}-")))
