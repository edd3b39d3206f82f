"""The pages for Heat stacks."""

from __future__ import annotations

from typing import Any, Final

from starlette.responses import Response

from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, View, optional
from dashboard.routing import page

HEAT: Final = "orchestration"
TEXT: Final = (
    "All its resources are deleted too, including the data on volumes. This can't be undone."
)
PARAMETER: Final = "parameter:"
"""The prefix of form fields that hold template parameters."""
PLACES: Final = {
    "OS::Nova::Server": "servers",
    "OS::Cinder::Volume": "volumes",
    "OS::Neutron::SecurityGroup": "networks/rules",
}
"""The dashboard path for each resource type that has a page."""


async def list_stacks(context: PageContext) -> View:
    """Show the project's stacks."""
    return View("stacks/list.html", stacks=await context.all(HEAT, "stacks", sort_keys="name"))


async def _delete(context: PageContext) -> View | str:
    paths = context.form.getlist("stack")
    if paths and not context.text("sure"):
        return confirm([one.partition("/")[0] for one in paths], "stack", TEXT)
    await context.for_each(
        paths, lambda one: context.call("DELETE", HEAT, "stacks", *one.split("/", 1))
    )
    return "Deleting" if paths else ""


async def _parameters(context: PageContext) -> Any:
    """Validate the submitted template and return its parameters."""
    body = await context.call("POST", HEAT, "validate", body={"template": context.text("template")})
    return body["Parameters"]


async def show_new_stack(context: PageContext) -> View:
    """Show the form for a new stack."""
    parameters = context.text("template") and await optional(_parameters(context))
    return View("stacks/new.html", parameters=parameters or {}, prefix=PARAMETER)


async def _create(context: PageContext) -> View | Response:
    """Create a stack, or first show fields for the template's parameters."""
    name, parameters = context.text("name"), await _parameters(context)
    if any(PARAMETER + one not in context.form for one in parameters):
        return await show_new_stack(context)
    values = {one: value for one in parameters if (value := context.text(PARAMETER + one))}
    body = {"stack_name": name, "template": context.text("template"), "parameters": values}
    created = await context.call("POST", HEAT, "stacks", body=body)
    return context.redirect("stacks", name, created["stack"]["id"], done="Stack created")


async def show_stack(context: PageContext) -> View:
    """Show a stack with its resources and events."""
    path = (HEAT, "stacks", context.path["name"], context.path["stack_id"])
    return View(
        "stacks/stack.html",
        stack=await context.get_one(*path),
        events=(await context.all(*path, "events"))[::-1],
        pages=PLACES,
        resources=await context.all(*path, "resources"),
    )


ROUTES = (
    *page("/stacks", list_stacks, delete=_delete),
    *page("/stacks/new", show_new_stack, create=_create),
    *page("/stacks/{name}/{stack_id}", show_stack),
)
