"""Workloads of objects that consist of other objects: multipart uploads and large objects."""

from __future__ import annotations

import json
from functools import partial

from storage.simulation.buckets.model import Content, md5
from storage.simulation.buckets.session import GaveUpError, Request
from storage.simulation.buckets.upload import Upload
from storage.simulation.buckets.workload import Step, Workload
from storage.simulation.machine import SWIFT


class Uploads(Workload):
    """Completions race with aborts, late parts and each other, and replace earlier objects."""

    clients = 2

    async def run_round(self) -> None:
        """Make one upload."""
        client = self.client
        key = client.choose("shared", client.new_key())
        upload = Upload(client, key)
        await upload.create(client.draw_headers())
        if client.chance(0.3):
            await upload.put_part(1)

        async def complete_or_abort() -> None:
            try:
                await upload.complete()
            except GaveUpError:
                await upload.abort()  # as the AWS CLI does

        late_part = partial(upload.put_part, 3, is_used=False)
        rivals: list[Step] = [upload.abort, upload.abort, upload.complete, late_part]
        await self.race(complete_or_abort, client.choose(*rivals))
        await client.get(key)


class Copies(Workload):
    """Copies of objects and of ranges must outlive their source."""

    async def run_round(self) -> None:
        """Copy a new object, and delete it."""
        client, source = self.client, self.client.new_key()
        data = (await self.write(source, client.draw_headers())).data
        if client.chance(0.5):
            await client.copy(source, data)
        else:
            upload = Upload(client, client.new_key())
            await upload.create(client.draw_headers())
            await upload.copy_part(2, source, data)
            await upload.complete()
        await self.race(partial(client.delete, source), partial(client.get, source))


class Versions(Workload):
    """Noncurrent versions need their parts too."""

    async def prepare(self) -> None:
        """Enable versioning."""
        await super().prepare()
        await self.client.configure(
            "versioning",
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
        )

    async def run_round(self) -> None:
        """Hide a multipart version behind a newer one or a delete marker; maybe delete it."""
        client, key = self.client, self.client.new_key()
        upload = Upload(client, key)
        await upload.create(client.draw_headers())
        try:
            await upload.complete()
        except GaveUpError:
            await client.put(key, {})
            await upload.abort()
            return
        await (client.delete(key) if client.chance(0.5) else self.write(key, {}))
        await client.choose(client.get, client.get, client.delete)(key, upload.version)


class LargeObjects(Workload):
    """Swift's static and dynamic large objects, whose segments belong to the client."""

    async def run_round(self) -> None:
        """Store a large object, and copy or delete it."""
        client, key = self.client, self.client.new_key()
        segments = {name: (await client.put(name, {})).data for name in (f"{key}/1", f"{key}/2")}
        data, is_static = b"".join(segments.values()), client.chance(0.6)
        if is_static:
            manifest = [
                {
                    "path": f"/{self.bucket.name}/{name}",
                    "etag": md5(segment),
                    "size_bytes": len(segment),
                }
                for name, segment in segments.items()
            ]
            body = json.dumps(manifest).encode()
            request = Request(
                "PutStaticManifest", "PUT", key, "multipart-manifest=put", body=body, api=SWIFT
            )
        else:
            headers = {"x-object-manifest": f"{self.bucket.name}/{key}/"}
            request = Request("PutDynamicManifest", "PUT", key, headers=headers, api=SWIFT)
        await client.send(request, [(self.bucket.objects[key, ""], Content(data, ()))])
        await (client.copy(key, data) if client.chance(0.5) else client.get(key))
        if client.chance(0.3):
            await client.delete(key)
        elif is_static and client.chance(0.5):
            await self._delete_with_segments(key, list(segments))

    async def _delete_with_segments(self, key: str, segments: list[str]) -> None:
        client, objects = self.client, self.bucket.objects
        del objects[key, ""]  # a failure may leave the manifest without its segments
        writes = [objects[name, ""].start(None, client.now()) for name in segments]
        query, headers = "multipart-manifest=delete", {"accept": "application/json"}
        result = await client.send(
            Request("DeleteStaticManifest", "DELETE", key, query, headers, api=SWIFT)
        )
        if json.loads(result.answer.body)["Number Deleted"] == 1 + len(segments):
            for write in writes:
                write.acknowledged = client.now()
