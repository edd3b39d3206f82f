"""What the service declares: permissions, routes, quotas and duties."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

from atoll.cluster import secret_of
from atoll.control.agents import host_name
from atoll.jobs.client import Jobs
from atoll.jobs.job import Site
from atoll.sealer import Sealer
from atoll.together import together
from atoll.web import CatalogEntry, Duty, Problem, Service, ServiceContext
from identity.facade import Identity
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
from image.service import imports as importing
from image.service.images import purge
from image.service.metadefs import load_shipped
from image.service.parts import Parts
from image.service.regions import Regions
from image.service.transfers import Data
from image.settings import ImageSettings
from image.stores import object_store

KIND: Final = "image"
INTERVAL_S: Final = 30.0
READER, MEMBER = "reader@project or admin", "member@project or admin"
ANY_READER = "reader or admin"
"""Public images are also for readers of a domain or of the system."""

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
    for image_id in await state.database.write(purge, project_id):
        await state.data.remove(image_id)


def error_body(problem: Problem) -> Mapping[str, object]:
    """Write an error; Glance's clients read the message wherever it stands."""
    return {"code": problem.status, "title": problem.title, "message": problem.message}


@asynccontextmanager
async def open_images(context: ServiceContext) -> AsyncIterator[Images]:
    """Have images. Imports that are under way at the end begin anew after the next start."""
    database, world, settings = context.database, context.world, context.config[ImageSettings]
    data = Data(
        database=database,
        account=context.store.service(object_store.SERVICE),
        jobs=Jobs(Site(context.config, context.data, world, context.store)),
        world=world,
        settings=settings,
        host=host_name(context.config),
        limits=partial(context.service(Identity).quotas, KIND),
    )
    await database.write(load_shipped, data.now())
    sealer = Sealer(secret_of(context.data, world), "atoll tokens of image imports", world.random)
    places = (one for one in context.catalog if one.type == KIND)
    own_urls = {url for one in places for url in (one.url, one.public_url, one.admin_url)}
    regions = Regions(data, context.operations, sealer, own_urls)
    async with together() as nursery:
        importer = importing.Importer(data, regions, context.duties, nursery)
        cached = cache_filler.Cache(data, context.duties)
        yield Images(database, world, settings, data, Parts(data), importer, cached, regions)
        nursery.cancel_scope.cancel()


SERVICE: Service[Images] = Service(
    kind=KIND,
    open=open_images,
    routes=[route for subject in _SUBJECTS for route in subject.ROUTES],
    permissions=PERMISSIONS,
    error_body=error_body,
    schema=SCHEMA,
    catalog=(CatalogEntry(KIND, "glance"),),
    purge=purge_project,
    quotas=quotas.DEFAULTS,
    duties=(
        Duty("clean", lambda state: state.data.clean(), INTERVAL_S),
        Duty(importing.DUTY, lambda state: state.importer.run_once(), INTERVAL_S),
        Duty(cache_filler.DUTY, lambda state: state.cache.run_once(), INTERVAL_S),
    ),
)
