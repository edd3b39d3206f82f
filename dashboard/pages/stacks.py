"""Stacks: things that one template describes, made and deleted together."""

from __future__ import annotations

from typing import Any, Final

from starlette.responses import Response

from dashboard.confirmations import question
from dashboard.page_context import PageContext, View, optional
from dashboard.routing import page

HEAT: Final = "orchestration"
TEXT: Final = (
    "All that it made goes with it: servers, volumes and what is on them. This can't be undone."
)
PARAMETER: Final = "parameter:"
"""What the names of fields for a template's parameters begin with."""
PLACES: Final = {
    "OS::Nova::Server": "servers",
    "OS::Cinder::Volume": "volumes",
    "OS::Neutron::SecurityGroup": "networks/rules",
}
"""Type of a resource → where its page is."""


async def list_stacks(visit: PageContext) -> View:
    """Show the project's stacks."""
    return View("stacks/list.html", stacks=await visit.all(HEAT, "stacks", sort_keys="name"))


async def _delete(visit: PageContext) -> View | str:
    paths = visit.typed.getlist("stack")
    if paths and not visit.text("sure"):
        return question([one.partition("/")[0] for one in paths], "stack", TEXT)
    await visit.each(paths, lambda one: visit.ask("DELETE", HEAT, "stacks", *one.split("/", 1)))
    return "Deleting" if paths else ""


async def _parameters(visit: PageContext) -> Any:
    """Return what the typed template asks for."""
    found = await visit.ask("POST", HEAT, "validate", body={"template": visit.text("template")})
    return found["Parameters"]


async def show_new_stack(visit: PageContext) -> View:
    """Show the form for a new stack."""
    parameters = visit.text("template") and await optional(_parameters(visit))
    return View("stacks/new.html", parameters=parameters or {}, prefix=PARAMETER)


async def _create(visit: PageContext) -> View | Response:
    """Create a stack; before that, ask for the parameters of its template."""
    name, parameters = visit.text("name"), await _parameters(visit)
    if any(PARAMETER + one not in visit.typed for one in parameters):
        return await show_new_stack(visit)
    told = {one: value for one in parameters if (value := visit.text(PARAMETER + one))}
    body = {"stack_name": name, "template": visit.text("template"), "parameters": told}
    made = await visit.ask("POST", HEAT, "stacks", body=body)
    return visit.go("stacks", name, made["stack"]["id"], done="Stack created")


async def show_stack(visit: PageContext) -> View:
    """Show a stack, what it made, and what happened."""
    path = (HEAT, "stacks", visit.path["name"], visit.path["stack_id"])
    return View(
        "stacks/stack.html",
        stack=await visit.one(*path),
        events=(await visit.all(*path, "events"))[::-1],
        pages=PLACES,
        resources=await visit.all(*path, "resources"),
    )


ROUTES = (
    *page("/stacks", list_stacks, delete=_delete),
    *page("/stacks/new", show_new_stack, create=_create),
    *page("/stacks/{name}/{stack_id}", show_stack),
)
