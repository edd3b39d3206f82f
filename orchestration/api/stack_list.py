"""The list of stacks, with Heat's filters."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from sqlalchemy import ColumnElement, select

from atoll.sql.paging import narrowed
from atoll.web import Call, Page, ResponseBody, Route, next_links
from orchestration.api import views
from orchestration.api.calls import QUERY_STYLE, STACKS
from orchestration.api.listing import HeatListing
from orchestration.facade import Orchestration
from orchestration.model import SUMMARY, StackSummaryRow
from orchestration.model import stacks as table
from orchestration.service.transaction import Transaction
from orchestration.settings import OrchestrationSettings

_FLAGS: Final = ("show_deleted", "show_nested", "show_hidden", "global_tenant", "with_count")
_LISTING: Final = HeatListing(
    filters=("id", "name", "action", "status", "parent_id", "tenant", "username"),
    also=(*_FLAGS, *QUERY_STYLE.tag_filters, "stack_name", "sort_keys"),
    sort=("created_at", "name", "status", "updated_at", "id"),
    aliases={
        "stack_name": "name",
        "stack_status": "status",
        "stack_action": "action",
        "stack_owner": "username",
        "owner_id": "parent_id",
        "parent": "parent_id",
        "creation_time": "created_at",
        "updated_time": "updated_at",
    },
    columns={"tenant": "project_id", "username": "user_name"},
    repeats_direction=True,
)


async def list_stacks(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List stacks, by default newest first."""
    query, (requested, by_status) = call.query, _by_status(call.page)
    statement = select(*SUMMARY).where(*_conditions(call), *by_status)
    settings, tag_filters = state.config[OrchestrationSettings], query.tag_filters()
    hidden = set(() if query.flag("show_hidden") else settings.hidden_tags)

    def read(tx: Transaction, page: Page) -> list[StackSummaryRow]:
        """Return all stacks after the marker. Tags are a JSON column, so SQL cannot limit them."""
        return [
            row
            for row in tx.rows(narrowed(tx.connection, statement, table, page), StackSummaryRow)
            if hidden.isdisjoint(row["tags"]) and all(f.matches(row["tags"]) for f in tag_filters)
        ]

    rows = (await state.read(read, requested))[: requested.limit]
    summaries = [views.summary(call, row) for row in rows]
    if query.flag("global_tenant"):
        for summary, row in zip(summaries, rows, strict=True):
            summary["project"] = row["project_id"]
    body = {"stacks": summaries, **next_links(call, "", rows)}
    if query.flag("with_count"):
        return {**body, "count": len(await state.read(read, replace(requested, marker="")))}
    return body


def _conditions(call: Call[None]) -> Iterator[ColumnElement[bool]]:
    """Authorize the request, and yield the conditions that are not plain filters."""
    project_id, query = call.project_in_path(), call.query
    if query.flag("global_tenant"):
        call.require("orchestration:list_all_stacks")
    else:
        yield table.c.project_id == project_id
    if not query.flag("show_deleted"):
        yield table.c.deleted_at == ""
    if not query.flag("show_nested"):
        yield table.c.parent_id == ""
    if "stack_name" in query:
        yield table.c.name.in_(query.getlist("stack_name"))


def _by_status(page: Page) -> tuple[Page, Sequence[ColumnElement[bool]]]:
    """Turn a page's status filters into conditions: Heat takes COMPLETE, or CREATE_COMPLETE."""
    whole = table.c.action + "_" + table.c.status
    ours = [f for f in page.filters if f.name == "status" and f.operator in ("eq", "in")]
    rest = tuple(f for f in page.filters if f not in ours)
    conditions = [table.c.status.in_(f.values) | whole.in_(f.values) for f in ours]
    return replace(page, filters=rest), conditions


ROUTES: Final = (Route("GET", STACKS, list_stacks, "orchestration:list_stacks", listing=_LISTING),)
