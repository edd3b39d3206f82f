"""The image jobs. After a cancellation or an error, `remove` deletes a job's leftovers."""

from __future__ import annotations

from dataclasses import asdict
from functools import partial
from typing import Final

from atoll.failures import InvalidError
from atoll.jobs.job import Order, Peer, Sink, Site
from atoll.text_files import decode_text
from image.jobs.bundle import Bundle, read_bundle
from image.jobs.form import Form
from image.jobs.ingest import Consumer, Intake, check_sums
from image.jobs.reader import read_stored
from image.protocol import CONTAINER, RELAYED, SERVICE
from image.stores.interface import Chunks
from image.stores.loader import open_store, open_web
from image.stores.object_store import OwnStore

TEXT_SIZE_BYTES_MAX: Final = 2**20


async def take(site: Site, order: Order, peer: Peer | None = None) -> Order:
    """Receive an image's data; return its `size`, `sums`, `content` and `file_name`.

    The data comes from the peer, from `url` with `credentials`, from `object` (a project, a bucket
    and a name), from `bundle` (a project, a bucket and a `Bundle`), or from `stored` (see
    `read_stored`). The order has `size_max`, and may have: `target`, a store and a name to write
    to; `size`, as announced; `algorithms` to hash with; `expected` hashes; `unpacked_max`, to
    inspect the data; and `form`, the Content-Type of a form that contains it.
    """
    size_bytes, expected = order.get("size"), order.get("expected", {})
    intake = Intake(site.world.threads, order["size_max"], size_bytes)
    algorithms = {*order.get("algorithms", ()), *expected}
    consumers: list[Consumer] = []
    source = partial(_fetch, site, order) if peer is None else peer.receive
    form = Form(order.get("form", ""), source)
    by_store: set[str] = set()

    async def write(chunks: Chunks) -> None:
        if isinstance(store, OwnStore):
            wants = "sha256" in by_store
            intake.sums.update(
                await store.write_hashing(name, chunks, size_bytes, with_sha256=wants)
            )
        else:
            await store.write(name, chunks, size_bytes)

    if order.get("target"):
        store, name = open_store(site, order["target"][0]), order["target"][1]
        consumers.append(write)
        if isinstance(store, OwnStore):
            by_store = algorithms & store.likely_hashes(size_bytes)
    if "unpacked_max" in order:
        consumers.append(partial(intake.inspect, order["unpacked_max"]))
    consumers += [partial(intake.digest, one) for one in algorithms - by_store]
    await intake.run(form.read if "form" in order else source, consumers)
    if missing := by_store - intake.sums.keys():  # it was written in several parts
        again = Intake(site.world.threads, intake.size_bytes, sums=intake.sums)
        written = partial(store.read, name, 0, intake.size_bytes)
        await again.run(written, [partial(again.digest, one) for one in missing])
    check_sums(intake.sums, expected)
    content = None if intake.content is None else asdict(intake.content)
    return {
        "size": intake.size_bytes,
        "sums": intake.sums,
        "content": content,
        "file_name": form.file_name,
    }


async def _fetch(site: Site, order: Order, sink: Sink) -> None:
    if "url" in order:
        await open_web(site).fetch(order["url"], sink, credentials=order.get("credentials", {}))
    elif "object" in order:
        project_id, bucket, name = order["object"]
        async with site.store.project(project_id).read(bucket, name) as opened:
            async for chunk in opened.chunks:
                await sink(chunk)
    elif "bundle" in order:
        project_id, bucket, fields = order["bundle"]
        buckets = site.store.project(project_id)
        await read_bundle(site.world.threads, buckets, bucket, Bundle(**fields), sink)
    else:
        await read_stored(site, order["stored"], 0, order["stored"]["size"], sink)


async def take_part(site: Site, order: Order, peer: Peer) -> Order:
    """Store part `number` of upload `upload_id` of `name`; it must match `size` and `expected`."""
    multipart = site.store.service(SERVICE).multipart(CONTAINER, order["name"])
    md5 = order["expected"].get("md5")

    async def write(chunks: Chunks) -> None:
        await multipart.write(order["upload_id"], order["number"], chunks, md5)

    await Intake(site.world.threads, order["size"], order["size"]).run(peer.receive, [write])
    return {}


async def send(site: Site, order: Order, peer: Peer) -> Order:
    """Send a byte range of a stored image to the client; return the stores that failed."""
    failed = await read_stored(site, order["stored"], order["start"], order["stop"], peer.send)
    return {"failed": failed}


async def relay(site: Site, order: Order) -> Order:
    """Copy a byte range of a stored image to an object that any host can read."""
    start, stop = order["start"], order["stop"]
    failed: list[str] = []

    async def source(sink: Sink) -> None:
        failed.extend(await read_stored(site, order["stored"], start, stop, sink))

    async def write(chunks: Chunks) -> None:
        await site.store.service(SERVICE).write(RELAYED, order["name"], chunks)

    await Intake(site.world.threads, stop - start).run(source, [write])
    return {"failed": failed}


async def remove(site: Site, order: Order) -> Order:
    """Remove `name` from `store`."""
    await open_store(site, order["store"]).delete(order["name"])
    return {}


async def fetch_text(site: Site, order: Order) -> Order:
    """Return the short `text` at `url`."""
    data = bytearray()

    async def keep(piece: bytes | memoryview) -> None:
        data.extend(piece)
        if len(data) > TEXT_SIZE_BYTES_MAX:
            raise InvalidError(f"{order['url']} has more than {TEXT_SIZE_BYTES_MAX} bytes.")

    await _fetch(site, order, keep)
    try:
        return {"text": decode_text(bytes(data)).encode(errors="replace").decode()}
    except ValueError as error:
        raise InvalidError(f"{order['url']} is not text: {error}.") from error
