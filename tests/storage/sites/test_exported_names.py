"""A standby of 0.4.0 copies parts only if their container has the name that it expects."""

from types import SimpleNamespace

from storage.model.object import NULL_VERSION, ObjectRecord
from storage.model.sites import Subject
from storage.proxy.manifest import Manifest
from storage.sites.exports import Exports
from storage.sites.protocol import state_of
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, multipart_env


async def test_the_id_of_a_bucket_is_in_no_exported_name():
    async with multipart_env() as env:
        upload = await env.begin("k")
        await env.complete(upload, [await env.part(upload, 1, b"data")])
        exports = Exports(SimpleNamespace(store=env.store, keyring=None), ())
        subject = Subject(ACCOUNT, BUCKET, "k", NULL_VERSION)
        state = await state_of(exports, subject)
        record = ObjectRecord(*state.value)
        assert record.manifest_size_bytes == len(state.data)
        assert await exports.read(subject, record.write_id, 5) == state.data[5:]

        (segment,) = Manifest.unpack(state.data).segments
        part = await state_of(
            exports, Subject(ACCOUNT, segment.container, segment.name, NULL_VERSION)
        )
        assert segment.container == ObjectRecord(*part.value).container == f"\0parts\0{BUCKET}"
        assert part.data == b"data"
