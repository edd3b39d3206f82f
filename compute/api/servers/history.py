"""The API for servers' action logs and migrations."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from sqlalchemy import or_, select

from atoll.json_types import Json
from atoll.sql.paging import narrowed
from atoll.web import Call, ResponseBody, caller_of, next_links
from compute.api.calls import (
    SERVER,
    NovaListing,
    action,
    changes_ms,
    format_time,
    links,
    page_of,
    route,
)
from compute.api.servers.views import host_id
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.model.rows import ActionEvent, ActionRow, MigrationRow, ServerRow
from compute.service import actions, migrations, servers
from compute.service.migrations import MIGRATIONS
from compute.service.sagas import live_migration
from compute.service.transaction import Transaction

_PERIOD = ("changes-since", "changes-before")
_FILTERS = {
    "instance_uuid": "server_id",
    "migration_type": "kind",
    "source_compute": "source",
    **{name: name for name in ("status", "user_id", "project_id")},
}


def _actions(tx: Transaction, call: Call[None]) -> tuple[ServerRow, list[ActionRow]]:
    server = servers.find(tx, call.path["server_id"], or_deleted=call.at_least(21))
    return server, actions.of_server(tx, server["id"])


async def list_actions(compute: Compute, call: Call[None]) -> ResponseBody:
    """List a server's actions, newest first."""
    _, rows = await compute.read(caller_of(call), _actions, call)
    first_ms, last_ms = changes_ms(call)
    matching = [row for row in rows if first_ms <= (row["ended_ms"] or row["began_ms"]) <= last_ms]
    page = page_of(call, matching, "request_id")
    more = call.since(58, **next_links(call, "", page, "request_id"))
    return {"instanceActions": [_show_action(call, row) for row in page], **more}


async def get_action(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a server action with its events."""
    caller, request_id = caller_of(call), call.path["request_id"]
    server, rows = await compute.read(caller, _actions, call)
    for row in rows:
        if row["request_id"] == request_id:
            named = {"host": row["host"]} if caller.is_admin else {}
            where = call.since(62, hostId=host_id(server["project_id"], row["host"]), **named)
            events = [_show_event(call, one) | where for one in (row, *reversed(row["events"]))]
            return {"instanceAction": {**_show_action(call, row), "events": events}}
    raise NotFoundError(f"Action {request_id} on instance {server['id']} not found")


def _show_action(call: Call[None], row: ActionRow) -> Json:
    return {
        "action": row["name"],
        "instance_uuid": row["server_id"],
        "request_id": row["request_id"],
        "user_id": row["user_id"],
        "project_id": row["project_id"],
        "start_time": format_time(row["began_ms"]),
        "message": row["message"] or None,
        **call.since(58, updated_at=format_time(row["ended_ms"] or row["began_ms"])),
    }


def _show_event(call: Call[None], event: ActionRow | ActionEvent) -> Json:
    result = "Error" if event["message"] else "Success"
    return {
        "event": f"compute_{event['name']}",
        "start_time": format_time(event["began_ms"]),
        "finish_time": format_time(event["ended_ms"]),
        "result": result if event["ended_ms"] else None,
        "traceback": None,
        **(call.since(84, details=event["message"]) if event["message"] else {}),
    }


def _show_migration(call: Call[None], row: MigrationRow) -> Json:
    return {
        "id": row["number"],
        "status": row["status"],
        **dict.fromkeys(("source_compute", "source_node"), row["source"]),
        **dict.fromkeys(("dest_compute", "dest_node", "dest_host"), row["destination"]),
        "created_at": format_time(row["created_ms"]),
        "updated_at": format_time(row["updated_ms"]),
        **call.since(59, uuid=row["id"]),
        **call.since(80, user_id=row["user_id"], project_id=row["project_id"]),
    }


async def list_migrations(compute: Compute, call: Call[None]) -> ResponseBody:
    """List migrations, resizes and evacuations, newest first."""
    query, table = call.query, MIGRATIONS.c
    equal = {column: query[name] for name, column in _FILTERS.items() if name in query}
    requested = (
        select(MIGRATIONS).filter_by(**equal).where(table.updated_ms.between(*changes_ms(call)))
    )
    if "host" in query:
        requested = requested.where(
            or_(table.source == query["host"], table.destination == query["host"])
        )

    def run(tx: Transaction) -> list[MigrationRow]:
        page = replace(call.page, sort=(("number", True),))
        paged = narrowed(tx.connection, requested, MIGRATIONS, page).limit(page.limit)
        return tx.rows(paged, MigrationRow)

    rows = [] if call.query.flag("hidden") else await compute.read(caller_of(call), run)
    view = []
    for row in rows:
        one = _show_migration(call, row) | call.since(23, migration_type=row["kind"])
        if row["status"] in migrations.LIVE_STATUSES:
            one |= call.since(
                23,
                links=links(call, f"servers/{row['server_id']}/migrations/{row['number']}"),
            )
        flavors = dict.fromkeys(("old_instance_type_id", "new_instance_type_id"))
        view.append({**one, **flavors, "instance_uuid": row["server_id"]})
    return {"migrations": view, **call.since(59, **next_links(call, "migrations", rows))}


def _in_progress(tx: Transaction, call: Call[None]) -> list[Json]:
    server = servers.find(tx, call.path["server_id"])
    progress = server["found"].get("progress", {})
    counters = {
        "server_uuid": server["id"],
        "memory_total_bytes": progress.get("total_bytes"),
        "memory_processed_bytes": progress.get("sent_bytes"),
        "memory_remaining_bytes": progress.get("remaining_bytes"),
        **{f"disk_{name}_bytes": 0 for name in ("total", "processed", "remaining")},
    }
    is_live = MIGRATIONS.c.status.in_(migrations.LIVE_STATUSES)
    rows = tx.where(MIGRATIONS, is_live, server_id=server["id"])
    return [_show_migration(call, row) | counters for row in rows]


async def list_live_migrations(compute: Compute, call: Call[None]) -> ResponseBody:
    """List a server's live migrations that are in progress."""
    return {"migrations": await compute.read(caller_of(call), _in_progress, call)}


async def get_live_migration(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the progress of a live migration."""
    for view in await compute.read(caller_of(call), _in_progress, call):
        if str(view["id"]) == call.path["migration_id"]:
            return {"migration": view}
    raise NotFoundError(f"In-progress live migration {call.path['migration_id']} is not found.")


def _migration(tx: Transaction, call: Call[Any]) -> MigrationRow:
    server_id, migration_id = (
        servers.find(tx, call.path["server_id"])["id"],
        call.path["migration_id"],
    )
    for row in tx.where(MIGRATIONS, server_id=server_id):
        if migration_id in (str(row["number"]), row["id"]):
            return row
    raise NotFoundError(f"Migration {migration_id} not found for instance {server_id}")


async def abort_migration(compute: Compute, call: Call[None]) -> None:
    """Abort a live migration. The server stays on its source host."""
    await compute.write(caller_of(call), lambda tx: live_migration.cancel(tx, _migration(tx, call)))


async def force_migration(compute: Compute, call: Call[Any]) -> None:
    """Force a live migration to complete, by pausing the server."""
    await compute.write(caller_of(call), lambda tx: live_migration.force(tx, _migration(tx, call)))


_ACTIONS, _MIGRATION = f"{SERVER}/os-instance-actions", f"{SERVER}/migrations/{{migration_id}}"
_LISTING = NovaListing(also=(*_FILTERS, *_PERIOD, "host", "hidden"))
ROUTES = (
    route("GET", _ACTIONS, list_actions, "list_server_actions", listing=NovaListing(also=_PERIOD)),
    route("GET", f"{_ACTIONS}/{{request_id}}", get_action, "list_server_actions"),
    route("GET", "os-migrations", list_migrations, "list_migrations", listing=_LISTING),
    route("GET", f"{SERVER}/migrations", list_live_migrations, "list_migrations", since=23),
    route("GET", _MIGRATION, get_live_migration, "list_migrations", since=23),
    route("DELETE", _MIGRATION, abort_migration, "migrate_server", 202, since=24),
    action("force_complete", force_migration, "migrate_server", of=_MIGRATION, since=22),
)
