"""The pages for Heat stacks."""

from __future__ import annotations

import codecs
from collections.abc import Iterable
from contextlib import aclosing
from hashlib import sha256
from typing import Any, Final

import yaml
from pydantic_core import to_json
from starlette.datastructures import QueryParams
from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.routing import page
from dashboard.uploads import UploadForm

HEAT: Final = "orchestration"
TEXT: Final = (
    "All its resources are deleted too, including the data on volumes. This can't be undone."
)
TEMPLATE_BYTES_MAX: Final = 512 * 1024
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


async def _parameters(context: PageContext, template: str = "") -> Any:
    """Validate a template, by default the submitted one, and return its parameters."""
    body = {"template": template or context.text("template")}
    return (await context.call("POST", HEAT, "validate", body=body))["Parameters"]


def _values(context: PageContext, parameters: Iterable[str]) -> dict[str, str]:
    """Return the parameters whose fields were filled in."""
    return {one: value for one in parameters if (value := context.text(PARAMETER + one))}


async def show_new_stack(context: PageContext) -> View:
    """Show the form for a new stack."""
    parameters = context.text("template") and await optional(_parameters(context))
    return View("stacks/new.html", parameters=parameters or {}, prefix=PARAMETER)


async def _create(context: PageContext) -> View | Response:
    """Create a stack, or first show fields for the template's parameters."""
    name, parameters = context.text("name"), await _parameters(context)
    if any(PARAMETER + one not in context.form for one in parameters):
        return await show_new_stack(context)
    values = _values(context, parameters)
    body = {"stack_name": name, "template": context.text("template"), "parameters": values}
    created = await context.call("POST", HEAT, "stacks", body=body)
    return context.redirect("stacks", name, created["stack"]["id"], done="Stack created")


async def _load_file(context: PageContext) -> None:
    """Put the text of an uploaded template into the form, as if it had been typed."""
    data = bytearray()
    async with aclosing(UploadForm(context.request).files()) as files:
        file = await anext(files)
        async with aclosing(file.pieces) as pieces:
            async for piece in pieces:
                data += piece
                if len(data) > TEMPLATE_BYTES_MAX:
                    raise HttpError(413, f"A template can have {TEMPLATE_BYTES_MAX:,} bytes.")
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = data.decode("utf-16" if is_wide else "utf-8-sig").replace("\r\n", "\n")
    except UnicodeDecodeError:
        raise HttpError(400, "The file is not text in UTF-8 or UTF-16.") from None
    if not text.strip():
        raise HttpError(400, "The file is empty.")
    context.form = QueryParams(do="create", name=file.name.partition(".")[0], template=text)
    await _parameters(context)


async def _upload_new(context: PageContext) -> View:
    await _load_file(context)
    return await show_new_stack(context)


def _path(context: PageContext) -> tuple[str, ...]:
    return HEAT, "stacks", context.path["name"], context.path["stack_id"]


async def show_update(context: PageContext) -> View:
    """Show the form that changes a stack's template and parameters."""
    stack, template = await context.get_one(*_path(context)), context.text("template")
    if not template:
        current = await context.get(*_path(context), "template")
        template = await context.dashboard.world.threads.run(_as_yaml, current)
    parameters = await optional(_parameters(context, template))
    return View(
        "stacks/update.html",
        stack=stack,
        parameters=parameters or {},
        prefix=PARAMETER,
        source=template,
    )


def _as_yaml(template: Resource) -> str:
    return yaml.safe_dump(template, allow_unicode=True, sort_keys=False)


async def _upload_update(context: PageContext) -> View:
    await _load_file(context)
    return await show_update(context)


async def _update(context: PageContext) -> View | Response:
    """Preview an update; once it is confirmed, start it if the preview still holds."""
    stack, parameters = await context.get_one(*_path(context)), await _parameters(context)
    former = stack["parameters"]
    needed = (name for name, one in parameters.items() if "Default" not in one)
    if any(name not in former and PARAMETER + name not in context.form for name in needed):
        return await show_update(context)
    body = {
        "template": context.text("template"),
        "parameters": _values(context, parameters),
        "clear_parameters": [name for name in former if name not in parameters],
    }
    changes = (await context.call("PATCH", *_path(context), "preview", body=body))[
        "resource_changes"
    ]
    digest = sha256(to_json([stack["updated_time"], changes])).hexdigest()
    if not context.text("sure"):
        return View("stacks/preview.html", stack=stack, changes=changes, digest_seen=digest)
    if context.text("sure") != digest:
        raise HttpError(409, "The stack has changed since the preview. Preview the update again.")
    await context.call("PATCH", *_path(context), body=body)
    return context.redirect(*_path(context)[1:], done="Updating")


async def show_stack(context: PageContext) -> View:
    """Show a stack with its resources and events."""
    path = _path(context)
    return View(
        "stacks/stack.html",
        stack=await context.get_one(*path),
        events=await context.all(*path, "events", sort_dir="desc", limit="20"),
        pages=PLACES,
        resources=await context.all(*path, "resources"),
    )


ROUTES = (
    *page("/stacks", list_stacks, delete=_delete),
    *page("/stacks/new", show_new_stack, create=_create, upload=_upload_new),
    *page("/stacks/{name}/{stack_id}", show_stack),
    *page("/stacks/{name}/{stack_id}/update", show_update, create=_update, upload=_upload_update),
)
