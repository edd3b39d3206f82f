"""Projects and the domains that they belong to.

A domain is a project without a parent. `identity.service.removal` deletes projects and domains.
"""

from __future__ import annotations

from collections.abc import Iterable

from sqlalchemy import Connection, false, select, true

from atoll.json_types import Json
from atoll.listing import Page
from identity.driver.query import ALL, where
from identity.errors import ForbiddenError, InvalidError, NotFoundError
from identity.model.people import projects
from identity.rbac.roles import DOMAIN, PROJECT
from identity.service.options import OF_RESOURCES, check_mutable, merged
from identity.service.records import Project
from identity.service.tables import PROJECTS
from identity.service.transaction import Transaction

_NOT_OF_DOMAINS = ("domain_id", "parent_id", "is_domain")


def get(tx: Transaction, project_id: str) -> Project:
    """Return a project or domain, or raise `NotFoundError`."""
    return PROJECTS.get(tx, project_id)


def get_domain(tx: Transaction, domain_id: str) -> Project:
    """Return a domain, or raise `NotFoundError`."""
    domain = PROJECTS.find(tx, domain_id)
    if domain is None or not domain["is_domain"]:
        raise NotFoundError("domain", domain_id)
    return domain


def as_domain(project: Project) -> Json:
    """Return a domain in the API's format for domains."""
    return {name: value for name, value in project.items() if name not in _NOT_OF_DOMAINS}


def named(tx: Transaction, domain_id: str, name: str) -> Project:
    """Return the project with this name in a domain, or raise `NotFoundError`."""
    rows = PROJECTS.list(tx, where(domain_id=domain_id, name=name))
    if not rows:
        raise NotFoundError("project", name)
    return rows[0]


def domain_named(tx: Transaction, name: str) -> Project:
    """Return the domain with this name, or raise `NotFoundError`."""
    rows = PROJECTS.list(tx, where(name=name), projects.c.is_domain == true())
    if not rows:
        raise NotFoundError("domain", name)
    return rows[0]


def names(connection: Connection) -> dict[str, str]:
    """Return the names of all projects by id, without domains."""
    query = select(projects.c.id, projects.c.name).where(projects.c.is_domain == false())
    return {row.id: row.name for row in connection.execute(query)}


def list_all(tx: Transaction, page: Page = ALL) -> list[Project]:
    """Return projects by name; domains only if the filters ask for them."""
    wants_domains = any(one.name == "is_domain" for one in page.filters)
    conditions = () if wants_domains else (projects.c.is_domain == false(),)
    return PROJECTS.list(tx, page, *conditions)


def list_domains(tx: Transaction, page: Page = ALL) -> list[Project]:
    """Return domains by name."""
    return PROJECTS.list(tx, page, projects.c.is_domain == true())


def list_some(tx: Transaction, ids: Iterable[str]) -> list[Project]:
    """Return the existing projects and domains among some ids, by name."""
    return PROJECTS.list(tx, ALL, projects.c.id.in_(list(ids)))


def create(tx: Transaction, ref: Json) -> Project:
    """Create a project, or a domain if `is_domain` is set.

    Raises:
        InvalidError: its parent and domain are inconsistent.
        ForbiddenError: it would be nested too deeply.
        NotFoundError: its domain or parent does not exist.
        ConflictError: its name is already taken.
    """
    new = {"id": tx.new_id(), "enabled": True, "description": "", "is_domain": False, **ref}
    new["name"] = new["name"].strip()
    new["options"] = merged({}, new.get("options", {}), OF_RESOURCES)
    new["tags"] = sorted(set(new.get("tags", ())))
    if new["is_domain"]:
        if new.get("parent_id") or new.get("domain_id"):
            raise InvalidError("only root projects are allowed to act as domains.")
    else:
        new["parent_id"] = new.get("parent_id") or new["domain_id"]
        _check_parent(tx, new)
    return PROJECTS.create(tx, new)


def create_domain(tx: Transaction, ref: Json) -> Project:
    """Create a domain. `explicit_domain_id` may set its id.

    Raises:
        ConflictError: its name or id is taken.
    """
    new = dict(ref)
    explicit_id = new.pop("explicit_domain_id", None)
    if explicit_id:
        new["id"] = explicit_id
    return create(tx, {**new, "is_domain": True})


def _check_parent(tx: Transaction, new: Json) -> None:
    parent = get(tx, new["parent_id"])
    if new["parent_id"] != new["domain_id"] or not parent["is_domain"]:
        get_domain(tx, new["domain_id"])
    if parent["is_domain"] and parent["id"] != new["domain_id"]:
        raise InvalidError(
            f"Cannot create project, the parent ({parent['id']}) is acting as a domain, but this "
            f"project's domain id ({new['domain_id']}) does not match the parent's id."
        )
    if not parent["is_domain"] and parent["domain_id"] != new["domain_id"]:
        raise InvalidError(
            f"Cannot create project, since it specifies its domain_id {new['domain_id']}, but "
            f"specifies a parent in a different domain ({parent['domain_id']})."
        )
    above = [parent, *parents(tx, parent)]
    for ancestor in above:
        if not ancestor["enabled"]:
            raise InvalidError(
                "cannot create a project in a branch containing a disabled project: "
                f"{ancestor['id']}"
            )
    if len(above) > tx.settings.project_depth_max:
        raise ForbiddenError(f"Max hierarchy depth reached for {parent['id']} branch.")


def update(tx: Transaction, project_id: str, changes: Json, *, cascade: bool = False) -> Project:
    """Change a project or domain.

    Args:
        cascade: whether to enable or disable all projects below it, too.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: the state of projects above or below, or an option, forbids it.
        InvalidError: the change is not possible.
        ConflictError: its name is already taken.
    """
    old = get(tx, project_id)
    check_mutable("domain" if old["is_domain"] else "project", old, changes)
    new = _checked_changes(old, changes)
    is_enabled = new.get("enabled", old["enabled"])
    if cascade:
        if any(new[name] != old.get(name) for name in new if name not in ("enabled", "options")):
            raise InvalidError("Cascade update is only allowed for enabled attribute.")
        for one in subtree(tx, project_id):
            PROJECTS.change(tx, one, {"enabled": is_enabled})
    is_revived = is_enabled and not old["enabled"]
    if is_revived and not all(one["enabled"] for one in parents(tx, old)):
        raise ForbiddenError(f"Cannot enable project {project_id} since it has disabled parents")
    is_alone = old["is_domain"] or cascade  # otherwise all projects below must be disabled first
    is_blocked = old["enabled"] and not is_enabled and not is_alone
    if is_blocked and any(one["enabled"] for one in subtree(tx, project_id)):
        raise ForbiddenError(
            f"Cannot disable project {project_id} since its subtree contains enabled projects."
        )
    return PROJECTS.change(tx, old, new)


def update_domain(tx: Transaction, domain_id: str, changes: Json) -> Project:
    """Change a domain; see `update`."""
    get_domain(tx, domain_id)
    return update(tx, domain_id, changes)


def _checked_changes(old: Project, changes: Json) -> Json:
    """Check changes, and return those to store.

    Raises:
        ForbiddenError: the project would move.
        InvalidError: the id, the domain or `is_domain` would change.
    """
    new = dict(changes)
    if new.get("parent_id", old["parent_id"]) != old["parent_id"]:
        raise ForbiddenError("Update of `parent_id` is not allowed.")
    if new.get("is_domain", old["is_domain"]) != old["is_domain"]:
        raise InvalidError("Update of `is_domain` is not allowed.")
    if new.get("domain_id", old["domain_id"]) != old["domain_id"]:
        raise InvalidError("Cannot change Domain ID")
    if new.get("id", old["id"]) != old["id"]:
        raise InvalidError("Cannot change project ID")
    if "name" in new:
        new["name"] = new["name"].strip()
    if "options" in new:
        new["options"] = merged(old["options"], new["options"], OF_RESOURCES)
    if "tags" in new:
        new["tags"] = sorted(set(new["tags"]))
    return new


def change_tag(tx: Transaction, project_id: str, tag: str, *, is_on: bool) -> None:
    """Add a tag to a project, or remove it."""
    project = get(tx, project_id)
    tags = {*project["tags"], tag} if is_on else {*project["tags"]} - {tag}
    update(tx, project_id, {"tags": list(tags)})


def parents(tx: Transaction, project: Project) -> list[Project]:
    """Return the ancestors of a project, the nearest first and its domain last."""
    ancestors: list[Project] = []
    above = project["parent_id"]
    while above:
        ancestors.append(get(tx, above))
        above = ancestors[-1]["parent_id"]
    return ancestors


def subtree(tx: Transaction, project_id: str) -> list[Project]:
    """Return all projects below a project or domain, each after its parent."""
    descendants: list[Project] = []
    level = [project_id]
    while level:
        below = PROJECTS.list(tx, ALL, projects.c.parent_id.in_(level))
        descendants += below
        level = [one["id"] for one in below]
    return descendants


def targets_below(tx: Transaction, target: str) -> list[str]:
    """Return the targets of all projects below a target."""
    if target.startswith(DOMAIN):
        of_domain = select(projects.c.id).where(projects.c.domain_id == target[1:])
        return [PROJECT + project_id for project_id in tx.connection.scalars(of_domain)]
    return [PROJECT + one["id"] for one in subtree(tx, target[1:])]


def targets_above(tx: Transaction, project: Project) -> tuple[str, ...]:
    """Return the targets above a project, whose grants it may inherit."""
    return tuple(
        (DOMAIN if one["is_domain"] else PROJECT) + one["id"] for one in parents(tx, project)
    )
