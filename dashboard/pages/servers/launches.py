"""The steps before and after creating a server, and the page that waits for them.

A download from the catalog can take minutes, so the steps run as a task.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final

import trio
from starlette.responses import Response

from atoll.web import HttpError
from dashboard.page_context import PageContext, View
from dashboard.pages.access import KEYS
from dashboard.routing import page
from dashboard.tasks import Steps, Task

LAUNCH: Final = "launch"
WAIT_S: Final = 5.0
"""How long the form waits for the steps before it leads to the waiting page."""
IMPORT_POLL_S: Final = 0.5
PORT_POLL_S: Final = 0.1
PORT_S: Final = 600.0


def _key(context: PageContext, *id_: str) -> tuple[str, ...]:
    """Return the key of a launch. Only its user sees it, and only in its project."""
    return LAUNCH, context.session.user_id, context.session.project_id, *id_


async def start(context: PageContext, name: str, steps: Steps) -> Response:
    """Run the steps, and redirect to the new server or to the waiting page.

    Raises:
        HttpError: the steps failed at once, and no server was created.
    """
    id_, tasks = context.dashboard.world.random.randbytes(16).hex(), context.dashboard.tasks
    task = tasks.start(Task(_key(context, id_), context.session.user_id, name), steps)
    with trio.move_on_after(WAIT_S):
        await task.finished.wait()
    if task.is_running or (task.result and task.errors):
        return context.redirect("servers", "new", id_)
    tasks.forget(task)
    if task.errors:
        raise HttpError(409, task.errors[0])
    return context.redirect("servers", task.result, done="Server created")


def unfinished_launches(context: PageContext) -> list[Task]:
    """Return the user's launches that have no server yet, or have failed."""
    launches = context.dashboard.tasks.below(*_key(context))
    return [one for one in launches if one.errors or not one.result]


async def ensure_key_pair(context: PageContext, public_key: str) -> str:
    """Save a public key as a key pair, unless this form already has, and return its name."""
    name = f"key-{sha256(public_key.encode()).hexdigest()[:12]}"
    if all(one["keypair"]["name"] != name for one in await context.all(*KEYS)):
        body = {"keypair": {"name": name, "public_key": public_key}}
        await context.call("POST", *KEYS, body=body)
    return name


async def import_image(context: PageContext, entry: str) -> str:
    """Import a distribution from the catalog, and return the id of its image once it is active.

    Raises:
        HttpError: the import failed.
    """
    image_id = str((await context.call("POST", "image", "catalog", entry, body={}))["image_id"])
    path = "image", "images", image_id
    while (status := (await context.get(*path))["status"]) == "importing":
        await trio.sleep(IMPORT_POLL_S)
    if status != "active":
        imports = await context.all(*path, "tasks")
        reason = imports[-1]["message"] if imports else f"The image is {status}."
        raise HttpError(409, f"{entry} could not be downloaded. {reason}")
    return image_id


async def wait_for_port(context: PageContext, server_id: str) -> str:
    """Return the id of a new server's first port, as soon as it has one.

    Raises:
        HttpError: the server failed, or has no port.
    """
    path = "compute", "servers", server_id
    with trio.move_on_after(PORT_S):
        while True:
            is_building = (await context.get_one(*path))["status"] == "BUILD"
            for interface in await context.get_one(*path, "os-interface"):
                return str(interface["port_id"])
            if not is_building:
                break
            await trio.sleep(PORT_POLL_S)
    raise HttpError(409, "The server has no network interface.")


def _find(context: PageContext) -> Task:
    if not (task := context.dashboard.tasks.get(*_key(context, context.path["launch_id"]))):
        raise HttpError(
            404, "This server is no longer being prepared. If it is not listed, create it again."
        )
    return task


async def show_launch(context: PageContext) -> View:
    """Show the progress of a server that waits for its image or its public address."""
    return View("servers/launch.html", launch=_find(context))


async def _dismiss(context: PageContext) -> Response:
    context.dashboard.tasks.forget(_find(context))
    return context.redirect("servers")


ROUTES = page("/servers/new/{launch_id}", show_launch, dismiss=_dismiss)
