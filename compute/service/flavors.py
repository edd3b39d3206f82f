"""Flavors: the sizes that servers come in."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import ColumnElement, and_, delete, exists, insert, or_, select, true, update

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql.paging import read_page
from compute import model
from compute.errors import FlavorNotFoundError, NotFoundError
from compute.service.transaction import Transaction

FLAVORS, ACCESS = model.flavors, model.flavor_access
_COPIED = (
    "id",
    "name",
    "vcpus",
    "memory_mib",
    "disk_gib",
    "ephemeral_gib",
    "swap_mib",
    "extra_specs",
)

FIRST: Sequence[Json] = (
    {"id": "42", "name": "m1.nano", "vcpus": 1, "memory_mib": 128, "disk_gib": 1},
    {"id": "1", "name": "m1.tiny", "vcpus": 1, "memory_mib": 512, "disk_gib": 1},
    {"id": "2", "name": "m1.small", "vcpus": 1, "memory_mib": 2048, "disk_gib": 20},
    {"id": "3", "name": "m1.medium", "vcpus": 2, "memory_mib": 4096, "disk_gib": 40},
    {"id": "4", "name": "m1.large", "vcpus": 4, "memory_mib": 8192, "disk_gib": 80},
    {"id": "5", "name": "m1.xlarge", "vcpus": 8, "memory_mib": 16384, "disk_gib": 160},
)
"""What a new cloud begins with: what people of OpenStack know, and one for the small image."""


def is_new(tx: Transaction) -> bool:
    """Return whether a cloud was never prepared."""
    return not tx.connection.scalar(select(model.progress.c.revision))


def prepare(tx: Transaction) -> None:
    """Have flavors in a cloud that never had any."""
    if is_new(tx):
        for ref in FIRST:
            create(tx, dict(ref))
        tx.next_revision()


def seen(tx: Transaction) -> ColumnElement[bool]:
    """Return the condition of the flavors that the caller sees."""
    if tx.caller.is_admin:
        return true()
    mine = and_(ACCESS.c.flavor_id == FLAVORS.c.id, ACCESS.c.project_id == tx.caller.project_id)
    return or_(FLAVORS.c.is_public, exists().where(mine))


def list_flavors(tx: Transaction, page: Page, *conditions: ColumnElement[bool]) -> list[Json]:
    """Return the flavors that the caller sees."""
    statement = select(FLAVORS).where(seen(tx), *conditions)
    return [dict(row) for row in read_page(tx.connection, statement, FLAVORS, page).entries]


def get(tx: Transaction, flavor_id: str) -> Json:
    """Return a flavor that the caller sees.

    Raises:
        FlavorNotFoundError: there is none.
    """
    found = tx.row(select(FLAVORS).where(FLAVORS.c.id == flavor_id, seen(tx)))
    if found is None:
        raise FlavorNotFoundError(flavor_id)
    return found


def copy_of(tx: Transaction, reference: str) -> Json:
    """Return what a server keeps of the flavor that a request names by its id or address.

    Raises:
        InvalidError: there is none.
    """
    try:
        flavor = get(tx, reference.rpartition("/")[2])
    except FlavorNotFoundError as error:
        raise InvalidError(str(error)) from error
    return {name: flavor[name] for name in _COPIED}


def check_size(flavor: Json) -> None:
    """See that a guest can be as large as a flavor; its host would refuse all documents otherwise.

    Raises:
        InvalidError: none can.
    """
    if flavor["vcpus"] > 255 or not 16 <= flavor["memory_mib"] <= 2**24:
        raise InvalidError("A server has at most 255 vCPU, and from 16 MB to 16 TB of memory.")


def describe(tx: Transaction, flavor_id: str, description: str) -> Json:
    """Change the description of a flavor."""
    tx.update(FLAVORS, FLAVORS.c.id == flavor_id, description=description)
    return get(tx, flavor_id)


def create(tx: Transaction, ref: Json) -> Json:
    """Make a flavor.

    Raises:
        ConflictError: there is one of that id or name.
    """
    ref = {**ref, "id": ref.get("id") or tx.new_id(), "created_at": tx.now()}
    for name, told in (("id", "ID"), ("name", "name")):
        if tx.row(select(FLAVORS.c.id).where(FLAVORS.c[name] == ref[name])):
            raise ConflictError(f"Flavor with {told} {ref[name]} already exists.")
    tx.connection.execute(insert(FLAVORS).values(ref))
    return get(tx, ref["id"])


def remove(tx: Transaction, flavor_id: str) -> None:
    """Delete a flavor; servers that have it keep what it was."""
    get(tx, flavor_id)
    tx.connection.execute(delete(FLAVORS).where(FLAVORS.c.id == flavor_id))


def set_specs(tx: Transaction, flavor_id: str, specs: Json) -> Json:
    """Add extra specs to a flavor, or change those that it has."""
    flavor = get(tx, flavor_id)
    change_specs(tx, flavor_id, {**flavor["extra_specs"], **specs})
    return specs


def change_specs(tx: Transaction, flavor_id: str, specs: Json) -> None:
    """Replace the extra specs of a flavor."""
    is_it = FLAVORS.c.id == flavor_id
    tx.connection.execute(update(FLAVORS).where(is_it).values(extra_specs=specs))


def spec(flavor: Json, name: str) -> str:
    """Return an extra spec of a flavor.

    Raises:
        NotFoundError: it has none of that name.
    """
    if name not in flavor["extra_specs"]:
        raise NotFoundError(f"Flavor {flavor['id']} has no extra specs with key {name}.")
    return str(flavor["extra_specs"][name])


def remove_spec(tx: Transaction, flavor_id: str, name: str) -> None:
    """Take an extra spec from a flavor; raises as `spec` does."""
    flavor = get(tx, flavor_id)
    spec(flavor, name)
    specs = flavor["extra_specs"]
    change_specs(tx, flavor_id, {key: specs[key] for key in specs if key != name})


def projects(tx: Transaction, flavor_id: str) -> list[str]:
    """Return the projects that see a flavor which is not public.

    Raises:
        NotFoundError: it is public, so there is no such list.
    """
    if get(tx, flavor_id)["is_public"]:
        raise NotFoundError("Access list not available for public flavors.")
    found = select(ACCESS.c.project_id).where(ACCESS.c.flavor_id == flavor_id)
    return [row["project_id"] for row in tx.rows(found.order_by(ACCESS.c.project_id))]


def add_access(tx: Transaction, flavor_id: str, project_id: str) -> None:
    """Let a project see a flavor.

    Raises:
        ConflictError: it does, as it may or as all do.
    """
    if get(tx, flavor_id)["is_public"]:
        raise ConflictError("Can not add access to a public flavor.")
    if project_id in projects(tx, flavor_id):
        raise ConflictError(
            f"Flavor access already exists for flavor {flavor_id} and project {project_id} "
            "combination."
        )
    tx.connection.execute(insert(ACCESS).values(flavor_id=flavor_id, project_id=project_id))


def remove_access(tx: Transaction, flavor_id: str, project_id: str) -> None:
    """Let a project see a flavor no longer.

    Raises:
        NotFoundError: it did not.
    """
    if project_id not in projects(tx, flavor_id):
        raise NotFoundError(f"Flavor access not found for {flavor_id} / {project_id} combination.")
    is_it = and_(ACCESS.c.flavor_id == flavor_id, ACCESS.c.project_id == project_id)
    tx.connection.execute(delete(ACCESS).where(is_it))
