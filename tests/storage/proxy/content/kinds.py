"""Every kind of stored object. Each function stores the stage's data under `KEY`."""

import json
from functools import partial

from storage.model.container import Move
from storage.model.container import Stage as MoveStage
from storage.model.object import TIER, Where
from storage.model.reserved import parts_of
from tests.storage.proxy.content.stage import BUCKET, DATA, KEY, SEGMENTS, ok
from tests.storage.s3.encryption.s3_encryption import KEY_A, KMS, S3_MANAGED, customer

PIECES = (DATA[:2000], DATA[2000:])


async def plain(stage, **parameters):
    await stage.bucket.put(KEY, stage.data, **parameters)
    return await stage.store.object(await stage.container(), KEY)


async def inline(stage):
    stage.data = DATA[:100]
    assert (await plain(stage)).location.where == Where.INLINE


async def large(stage):
    container = await stage.container()
    is_coded = container.is_moving or container.policy
    assert (await plain(stage)).location.where == (Where.FRAGMENTS if is_coded else Where.FILE)


async def tiered(stage, **parameters):
    assert TIER in (await plain(stage, StorageClass="STANDARD_IA", **parameters)).system


async def sse_c(stage):
    stage.customer_key = customer(KEY_A)
    await plain(stage, **stage.customer_key)


async def multipart(stage, **parameters):
    await stage.bucket.upload(KEY, PIECES, **parameters)


async def segments(stage, **parameters):
    for number, piece in enumerate(PIECES):
        key = f"a/{number}"
        await stage.s3.call("PutObject", Bucket=SEGMENTS, Key=key, Body=piece, **parameters)


async def static(stage, path=(BUCKET, KEY), **parameters):
    await segments(stage, **parameters)
    manifest = json.dumps([{"path": f"{SEGMENTS}/a/{number}"} for number in (0, 1)]).encode()
    ok(await stage.swift("PUT", *path, query="multipart-manifest=put", body=manifest))


async def dynamic(stage, path=(BUCKET, KEY), **parameters):
    await segments(stage, **parameters)
    ok(await stage.swift("PUT", *path, x_object_manifest=f"{SEGMENTS}/a/"))


async def dynamic_by_post(stage):
    """Its record still has the checksum of no bytes."""
    await segments(stage)
    await stage.bucket.put(KEY, b"", ChecksumCRC32="AAAAAA==")
    ok(await stage.swift("POST", BUCKET, KEY, x_object_manifest=f"{SEGMENTS}/a/"))


async def _target(stage, path, **parameters):
    await stage.s3.call("PutObject", Bucket=path[0], Key=path[1], Body=DATA, **parameters)


async def symlink(stage, target=_target, **parameters):
    await target(stage, (SEGMENTS, "target"), **parameters)
    ok(await stage.swift("PUT", BUCKET, KEY, x_symlink_target=f"{SEGMENTS}/target"))


KINDS = {
    "inline": inline,
    "file or fragments": large,
    "multipart": multipart,
    "multipart, encrypted and tiered": partial(multipart, StorageClass="STANDARD_IA", **KMS),
    "static": static,
    "static, encrypted segments": partial(static, **S3_MANAGED),
    "dynamic": dynamic,
    "dynamic, encrypted and tiered segments": partial(dynamic, StorageClass="GLACIER", **KMS),
    "dynamic by POST": dynamic_by_post,
    "symlink": symlink,
    "symlink to encrypted": partial(symlink, **KMS),
    "symlink to static": partial(symlink, target=static),
    "symlink to dynamic": partial(symlink, target=dynamic),
    "SSE-S3": partial(plain, **S3_MANAGED),
    "SSE-KMS": partial(plain, **KMS),
    "SSE-C": sse_c,
    "tiered": tiered,
    "tiered and encrypted": partial(tiered, **S3_MANAGED),
}


async def replicated(stage, kind):
    await stage.bucket.call("CreateBucket")
    await kind(stage)


async def erasure_coded(stage, kind):
    await stage.bucket.call("CreateBucket", CreateBucketConfiguration=_CODED)
    await kind(stage)


async def _start_move(stage, policy):
    number = stage.store.policies.find(policy).number
    for name in (BUCKET, SEGMENTS, parts_of(await stage.container(BUCKET))):
        for step in (MoveStage.SOON, MoveStage.NOW):
            container = await stage.container(name)
            if container is not None and container.policy != number:
                await stage.store.containers.move(container, Move(step, number))


async def moving_to_fragments(stage, kind):
    """The object is in the new policy already."""
    await stage.bucket.call("CreateBucket")
    await _start_move(stage, "coded")
    await kind(stage)


async def moving_from_fragments(stage, kind):
    """The object is still in the old policy."""
    await erasure_coded(stage, kind)
    await _start_move(stage, "hot")


async def written_during_import(stage, kind):
    await stage.migration.create()
    await stage.migration.start()
    await kind(stage)


async def still_at_the_source(stage, kind):
    await stage.migration.create()
    if kind is multipart:
        await stage.migration.old.upload(KEY, PIECES)
    else:
        await stage.migration.old.put(KEY, DATA, **getattr(kind, "keywords", {}))
    await stage.migration.start()


_CODED = {"LocationConstraint": ":coded"}
STATES = (
    replicated,
    erasure_coded,
    moving_to_fragments,
    moving_from_fragments,
    written_during_import,
)
"""What goes on in the object's bucket."""
