"""The clean-up after a failed upload of a volume deletes only an image without data."""

from functools import partial

from tests.storage.pauses import paused
from tests.volume.cinder import Cinder, pieces


async def test_an_image_stays_if_its_upload_ends_during_the_clean_up(cloud: Cinder) -> None:
    images, project = cloud.volumes.images, cloud.admin.project_id
    service = cloud.cloud.apps["image"].state
    late, empty = [
        await images.create(project, {"disk_format": "raw", "container_format": "bare"})
        for _ in range(2)
    ]
    await images.abandon(project, empty)
    async with paused(partial(images.abandon, project, late), service, "write"):
        await service.upload(project, late, pieces(b"the only copy"))
    assert await images.existing([late, empty]) == {late}
    assert (await service.describe(project, late)).status == "active"
