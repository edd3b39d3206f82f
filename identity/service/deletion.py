"""Deletes projects and domains with everything that they contain, in all services.

Identity's part is one transaction, so it succeeds or fails at once. The data of other services and
of the store is deleted afterwards, even if they cannot be reached at the moment.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import NamedTuple

import trio

from atoll.failures import UnavailableError
from atoll.saga import Facts, OngoingError, Saga, Step
from identity.driver.query import ALL
from identity.errors import NotFoundError
from identity.facade import Identity
from identity.model.people import projects as project_table
from identity.service import projects, removal
from identity.service.tables import PROJECTS
from identity.service.transaction import Transaction

PATIENCE_S = 20.0
"""How long a caller waits until a project's data is deleted.

After that, deleting goes on without them.
"""


class DeletionContext(NamedTuple):
    """Everything that may hold data of a project.

    Attributes:
        identity: holds its roles, keys and trusts.
        purge: deletes the data of all other services for a project, given its id; may be repeated.
    """

    identity: Identity
    purge: Callable[[str], Awaitable[None]]


async def _forget(context: DeletionContext, facts: Facts) -> None:
    with suppress(NotFoundError):  # it was already done before a crash
        await context.identity.write(removal.delete_project, facts["id"])


async def _empty(context: DeletionContext, facts: Facts) -> None:
    for project_id in facts["project_ids"]:
        await context.purge(project_id)


DELETE_PROJECT = Saga("delete_project", (Step("forget", _forget), Step("empty", _empty)))
"""Deletes a project or domain. The facts contain the ids of all projects to delete."""


async def delete_project(identity: Identity, id_: str) -> None:
    """Delete a project or a domain, with its roles, keys and trusts, and everything in it.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: the project or domain cannot be deleted in its present state.
        UnavailableError: identity's own part is not done yet, but is being retried.
    """
    project_ids = await identity.read(_projects_of, id_)
    with trio.move_on_after(PATIENCE_S) as patience, suppress(OngoingError):
        await identity.sagas.run(DELETE_PROJECT.name, {"id": id_, "project_ids": project_ids})
    if patience.cancelled_caught and await identity.read(PROJECTS.find, id_) is not None:
        raise UnavailableError(f"Project {id_} is still being deleted; the deletion continues.")
    await identity.save()  # a repeated step finds the project gone, and saves nothing


def _projects_of(tx: Transaction, id_: str) -> list[str]:
    """Return the ids of the projects that are deleted together with a project or domain."""
    if not projects.get(tx, id_)["is_domain"]:
        return [id_]
    return [one["id"] for one in PROJECTS.list(tx, ALL, project_table.c.domain_id == id_)]
