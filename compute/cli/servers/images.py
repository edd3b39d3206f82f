"""Turns the image argument of `atoll launch` into an active image."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import quote

from atoll.client.image_upload import upload_file
from atoll.client.launch import Resource
from atoll.client.session import CloudError
from atoll.console import progress
from atoll.errors import OperatorError
from compute.cli.servers.cloud import Cloud
from compute.defaults.names import FIRST_IMAGE


async def resolve_image(cloud: Cloud, source: str, kept: list[str]) -> Resource:
    """Return the image for a file, an image's name or id, or an entry of the catalog.

    On cancel: a download continues in the cloud, and a later upload resumes.

    Args:
        kept: gets the name of the image while one is, or has been, transferred.

    Raises:
        OperatorError: there is no such image, or the transfer failed.
    """
    if (path := Path(source)).is_file():
        kept.append(f"image {path.name}")
        try:
            with progress(f"Uploading {path.name}", path.stat().st_size, in_bytes=True) as bar:
                image_id = await upload_file(cloud.glance, path, {"name": path.name}, bar)
        except OperatorError as error:
            if not isinstance(error, CloudError) or 0 < error.status < 500:
                kept.pop()  # a rejected upload is deleted
            raise
    else:
        images = await cloud.images()
        if image := _named(images, source, cloud.session.project_id):
            return image
        entries = [
            one["name"] for one in (await cloud.glance.request("GET", "/v2/catalog"))["entries"]
        ]
        if source not in entries:
            names = ", ".join(
                dict.fromkeys([*(one["name"] or one["id"] for one in images[:10]), *entries])
            )
            raise OperatorError(
                f"{source!r} is not a file, an image or a distribution; try: {names}"
            )
        image_id = await _download(cloud, source, kept)
    transferred: Resource = await cloud.glance.request("GET", f"/v2/images/{image_id}")
    return transferred


def _named(images: list[Resource], name: str, project_id: str) -> Resource | None:
    """Return the image with a name or id; the project's own hides those of others."""
    matches = [image for image in images if name in (image["name"], image["id"])]
    matches = [image for image in matches if image["owner"] == project_id] or matches
    if len(matches) > 1:
        ids = ", ".join(image["id"] for image in matches)
        raise OperatorError(f"{len(matches)} images are called {name!r}; use an id: {ids}")
    return matches[0] if matches else None


async def _download(cloud: Cloud, entry: str, kept: list[str]) -> str:
    glance, image_id = cloud.glance, ""
    try:
        with progress(f"Downloading {entry}", in_bytes=True) as bar:
            build = await glance.request("POST", f"/v2/catalog/{quote(entry, safe='')}", {})
            image_id = str(build["image_id"])
            kept.append(f"image {entry}")
            if not build["is_current"]:
                await glance.wait_for_import(image_id, bar)
    except CloudError as error:
        if image_id and error.status == 400:  # the import failed, which leaves an empty image
            await glance.request("DELETE", f"/v2/images/{image_id}")
            kept.pop()
        has_tiny = error.status and await cloud.images(name=FIRST_IMAGE)
        hint = f" (offline, try: atoll launch {FIRST_IMAGE} NAME)" if has_tiny else ""
        raise OperatorError(f"{entry} could not be downloaded: {error}{hint}") from error
    return image_id
