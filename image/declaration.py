"""The image service's declaration: permissions, routes, quotas and duties."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Final

from atoll.sql.transaction import SYSTEM
from atoll.together import together
from atoll.web import CatalogEntry, Duty, Problem, Service, ServiceContext
from image.api import (
    cache,
    catalog,
    discovery,
    images,
    imports,
    members,
    metadefs,
    schemas,
    transfers,
)
from image.facade import Images
from image.model import SCHEMA
from image.service import cache_filler, quotas
from image.service.images import purge
from image.service.imports import DUTY as IMPORTS_DUTY
from image.service.metadefs import load_shipped
from image.service.restoration import after_restore

KIND: Final = "image"
INTERVAL_S: Final = 30.0
READER, MEMBER = "reader@project or admin", "member@project or admin"
ANY_READER = "reader or admin"
"""Readers of a domain or of the system may see public images too."""

PERMISSIONS = {
    "image:look": "public",
    "image:list_images": ANY_READER,
    "image:get_image": ANY_READER,
    "image:download_image": ANY_READER,
    "image:create_image": MEMBER,
    "image:update_image": MEMBER,
    "image:delete_image": MEMBER,
    "image:upload_image": MEMBER,
    "image:import_image": MEMBER,
    "image:deactivate_image": MEMBER,
    "image:reactivate_image": MEMBER,
    "image:add_location": MEMBER,
    "image:list_locations": "admin",
    "image:delete_copy": "admin",
    "image:get_task": READER,
    "image:create_task": "admin",
    "image:list_members": ANY_READER,
    "image:get_member": ANY_READER,
    "image:create_member": MEMBER,
    "image:update_member": MEMBER,
    "image:delete_member": MEMBER,
    "image:manage_cache": "admin",
    "image:get_metadef": ANY_READER,
    "image:change_metadef": "admin",
    "image:get_schema": "authenticated",
    "image:get_info": "authenticated",
}
_SUBJECTS = (discovery, images, transfers, imports, members, catalog, cache, metadefs, schemas)


async def purge_project(state: Images, project_id: str) -> None:
    """Delete the images of a project."""
    for image_id in await state.write(SYSTEM, purge, project_id):
        await state.data.remove(image_id)


def error_body(problem: Problem) -> Mapping[str, object]:
    """Return the body of an error response. Glance's clients find `message` in any layout."""
    return {"code": problem.status, "title": problem.title, "message": problem.message}


@asynccontextmanager
async def open_images(context: ServiceContext) -> AsyncIterator[Images]:
    """Run the image service. Imports that are running at shutdown restart at the next start."""
    async with together() as nursery:
        state = Images(context, nursery)
        await state.write(SYSTEM, load_shipped)
        yield state
        nursery.cancel_scope.cancel()


SERVICE: Service[Images] = Service(
    kind=KIND,
    open=open_images,
    routes=[route for subject in _SUBJECTS for route in subject.ROUTES],
    permissions=PERMISSIONS,
    error_body=error_body,
    schema=SCHEMA,
    after_restore=after_restore,
    catalog=(CatalogEntry(KIND, "glance"),),
    purge=purge_project,
    quotas=quotas.DEFAULTS,
    counts=quotas.COUNTS,
    duties=(
        Duty("clean", lambda state: state.data.clean(), INTERVAL_S),
        Duty(IMPORTS_DUTY, lambda state: state.importer.run_once(), INTERVAL_S),
        Duty(cache_filler.DUTY, lambda state: state.cache.run_once(), INTERVAL_S),
    ),
)
