"""The image jobs. After a cancellation or an error, `remove` deletes a job's leftovers."""

from __future__ import annotations

from dataclasses import asdict
from functools import partial
from typing import Final

from atoll.failures import InvalidError
from atoll.jobs.job import JobData, Peer, Sink, Site
from atoll.text_files import decode_text
from image.jobs.bundle import Bundle, read_bundle
from image.jobs.form import Form
from image.jobs.ingest import Consumer, Pipeline, check_sums
from image.jobs.progress import ProgressSender
from image.jobs.reader import read_stored
from image.protocol import CONTAINER, RELAYED, SERVICE
from image.stores.interface import Chunks
from image.stores.loader import open_store, open_web
from image.stores.object_store import OwnStore

TEXT_SIZE_BYTES_MAX: Final = 2**20


async def take(site: Site, args: JobData, peer: Peer | None = None) -> JobData:
    """Receive an image's data; return its `size`, `sums`, `content` and `file_name`.

    The data comes from the peer, from `url` with `credentials`, from `object` (a project, a bucket
    and a name), from `bundle` (a project, a bucket and a `Bundle`), or from `stored` (see
    `read_stored`). `args` has `size_max`, and may have: `target`, a store and a name to write
    to; `size`, as announced; `algorithms` to hash with; `expected` hashes; `unpacked_max`, to
    inspect the data; and `form`, the Content-Type of a form that contains it. With `url`, a peer
    gets progress reports.
    """
    size_bytes, expected = args.get("size"), args.get("expected", {})
    pipeline = Pipeline(site.world.threads, args["size_max"], size_bytes)
    algorithms = {*args.get("algorithms", ()), *expected}
    consumers: list[Consumer] = []
    source = (
        partial(_fetch, site, args, peer=peer) if peer is None or "url" in args else peer.receive
    )
    form = Form(args.get("form", ""), source)
    by_store: set[str] = set()

    async def write(chunks: Chunks) -> None:
        if isinstance(store, OwnStore):
            wants = "sha256" in by_store
            pipeline.sums.update(
                await store.write_hashing(name, chunks, size_bytes, with_sha256=wants)
            )
        else:
            await store.write(name, chunks, size_bytes)

    if args.get("target"):
        store, name = open_store(site, args["target"][0]), args["target"][1]
        consumers.append(write)
        if isinstance(store, OwnStore):
            by_store = algorithms & store.likely_hashes(size_bytes)
    if "unpacked_max" in args:
        consumers.append(partial(pipeline.inspect, args["unpacked_max"]))
    consumers += [partial(pipeline.digest, one) for one in algorithms - by_store]
    await pipeline.run(form.read if "form" in args else source, consumers)
    if missing := by_store - pipeline.sums.keys():  # it was written in several parts
        again = Pipeline(site.world.threads, pipeline.size_bytes, sums=pipeline.sums)
        written = partial(store.read, name, 0, pipeline.size_bytes)
        await again.run(written, [partial(again.digest, one) for one in missing])
    check_sums(pipeline.sums, expected)
    content = None if pipeline.content is None else asdict(pipeline.content)
    return {
        "size": pipeline.size_bytes,
        "sums": pipeline.sums,
        "content": content,
        "file_name": form.file_name,
    }


async def _fetch(site: Site, args: JobData, sink: Sink, peer: Peer | None = None) -> None:
    if "url" in args and peer is not None:
        sender = ProgressSender(sink, peer.send)
        await open_web(site).fetch(args["url"], sender.take, on_size=sender.set_total)
    elif "url" in args:
        await open_web(site).fetch(args["url"], sink, credentials=args.get("credentials", {}))
    elif "object" in args:
        project_id, bucket, name = args["object"]
        async with site.store.project(project_id).read(bucket, name) as opened:
            async for chunk in opened.chunks:
                await sink(chunk)
    elif "bundle" in args:
        project_id, bucket, fields = args["bundle"]
        buckets = site.store.project(project_id)
        await read_bundle(site.world.threads, buckets, bucket, Bundle(**fields), sink)
    else:
        await read_stored(site, args["stored"], 0, args["stored"]["size"], sink)


async def take_part(site: Site, args: JobData, peer: Peer) -> JobData:
    """Store part `number` of upload `upload_id` of `name`; it must match `size` and `expected`."""
    multipart = site.store.service(SERVICE).multipart(CONTAINER, args["name"])
    md5 = args["expected"].get("md5")

    async def write(chunks: Chunks) -> None:
        await multipart.write(args["upload_id"], args["number"], chunks, md5)

    await Pipeline(site.world.threads, args["size"], args["size"]).run(peer.receive, [write])
    return {}


async def send(site: Site, args: JobData, peer: Peer) -> JobData:
    """Send a byte range of a stored image to the client; return the stores that failed."""
    failed = await read_stored(site, args["stored"], args["start"], args["stop"], peer.send)
    return {"failed": failed}


async def relay(site: Site, args: JobData) -> JobData:
    """Copy a byte range of a stored image to an object that any host can read."""
    start, stop = args["start"], args["stop"]
    failed: list[str] = []

    async def source(sink: Sink) -> None:
        failed.extend(await read_stored(site, args["stored"], start, stop, sink))

    async def write(chunks: Chunks) -> None:
        await site.store.service(SERVICE).write(RELAYED, args["name"], chunks)

    await Pipeline(site.world.threads, stop - start).run(source, [write])
    return {"failed": failed}


async def remove(site: Site, args: JobData) -> JobData:
    """Remove `name` from `store`."""
    await open_store(site, args["store"]).delete(args["name"])
    return {}


async def fetch_text(site: Site, args: JobData) -> JobData:
    """Return the short `text` at `url`."""
    data = bytearray()

    async def keep(piece: bytes | memoryview) -> None:
        data.extend(piece)
        if len(data) > TEXT_SIZE_BYTES_MAX:
            raise InvalidError(f"{args['url']} has more than {TEXT_SIZE_BYTES_MAX} bytes.")

    await _fetch(site, args, keep)
    try:
        return {"text": decode_text(bytes(data)).encode(errors="replace").decode()}
    except ValueError as error:
        raise InvalidError(f"{args['url']} is not text: {error}.") from error
