"""What services write to the store is there, whole or not at all, and errors say why."""

from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from pathlib import Path

import pytest
import trio

from atoll.config import Config
from atoll.failures import InvalidError, NotFoundError, TooLargeError, UnavailableError
from atoll.object_store import Account, ConditionError, Held, once, read_whole
from atoll.world import real_world
from storage.model.listing import Query
from storage.model.row import STORAGE_CLASS
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.settings import EngineSettings
from storage.services.account import StoredAccount
from storage.services.opening import open_store
from tests.distinct import distinct_bytes
from tests.storage.memory_store import memory_store
from tests.storage.unlisted import without_rows

SIZE_BYTES_MAX = 4 * 2**20
IMAGE = distinct_bytes(3 * 2**20)  # several blocks, in a file


async def pieces(data: bytes, size: int = 100_000) -> AsyncIterator[bytes]:
    yield b""  # is no end
    for at in range(0, len(data), size):
        await trio.lowlevel.checkpoint()
        yield data[at : at + size]


async def read(account: Account, name: str, start: int = 0, stop: int | None = None) -> bytes:
    async with account.read("images", name, start, stop) as opened:
        return b"".join([bytes(chunk) async for chunk in opened.chunks])


@pytest.fixture
async def engine() -> AsyncIterator[Engine]:
    settings = EngineSettings(inline_size_bytes_max=1024, object_size_bytes_max=SIZE_BYTES_MAX)
    async with memory_store(settings=settings) as opened:
        yield opened.store


@pytest.fixture
def account(engine: Engine) -> Account:
    async def open_engine() -> Engine:
        return engine

    return StoredAccount("\0image", open_engine)


async def test_an_object_from_end_to_end(account: Account, engine: Engine) -> None:
    assert await account.list("images") == []
    made = await account.write(
        "images", "debian", pieces(IMAGE), content_type="text/x", metadata={"os": "linux"}
    )
    assert (made.size_bytes, made.content_type, made.metadata) == (
        len(IMAGE),
        "text/x",
        {"os": "linux"},
    )
    assert await read(account, "debian") == IMAGE
    assert await read(account, "debian", 70_000, 70_010) == IMAGE[70_000:70_010]
    async with account.read("images", "debian") as opened:
        assert opened.about == made
    for name in ("alpine", "arch"):
        await account.write("images", name, pieces(b"small"))
    assert [one.name for one in await account.list("images", limit=2)] == ["alpine", "arch"]
    assert [one.name for one in await account.list("images", after="alpine")] == ["arch", "debian"]
    (listed,) = await account.list("images", prefix="deb")
    assert (listed.size_bytes, listed.etag) == (made.size_bytes, made.etag)
    for _ in range(2):
        await account.delete("images", "debian")
    for _ in range(2):
        await account.delete_all()
    assert await engine.account("\0image") is None


async def test_what_cannot_be_read(account: Account) -> None:
    with pytest.raises(NotFoundError, match="images/none"):
        await read(account, "none")
    await account.write("images", "small", pieces(b"small"))
    with pytest.raises(NotFoundError):
        await read(account, "none")
    with pytest.raises(InvalidError, match="5 bytes, not 3 to 9"):
        await read(account, "small", 3, 9)


async def test_half_an_object_is_none(
    account: Account, engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def breaking() -> AsyncIterator[bytes]:
        yield IMAGE
        raise LookupError("the upload broke off")

    async def silent() -> AsyncIterator[bytes]:
        yield IMAGE
        await trio.sleep_forever()

    await account.write("images", "debian", pieces(b"old"))
    with pytest.raises(LookupError):
        await account.write("images", "debian", breaking())
    async with aclosing(pieces(IMAGE * 2)) as oversized:
        with pytest.raises(TooLargeError):
            await account.write("images", "debian", oversized)
    with monkeypatch.context() as patch:
        patch.setattr("storage.services.answers.ANSWER_DEADLINE_S", 0.5)
        with pytest.raises(UnavailableError, match="no bytes came"):
            await account.write("images", "debian", silent())
    assert await read(account, "debian") == b"old"
    container = await engine.container("\0image", "images")
    assert container is not None
    assert [one.name for one in await engine.list_objects(container, Query())] == ["debian"]


async def test_without_a_running_store_each_request_says_so(tmp_path: Path) -> None:
    async with open_store(real_world(), tmp_path, Config()) as store:
        for _ in range(2):
            with pytest.raises(UnavailableError, match="no cloud is running"):
                await store.project("p").delete_all()


async def test_usage_has_the_bytes_of_each_storage_policy() -> None:
    async with memory_store(policies=("hot=1", "cold=1,class=GLACIER")) as opened:

        async def open_engine() -> Engine:
            return opened.store

        account = StoredAccount("AUTH_a", open_engine)
        await account.write("photos", "hot", pieces(b"abc"))
        container = await opened.store.container("AUTH_a", "photos")
        assert container is not None
        archived = Attributes("", {}, {STORAGE_CLASS: "GLACIER"})
        await opened.store.put_object(container, "cold", archived, BytesBody(b"defgh"))
        assert await account.usage() == Held(2, 8, {"hot": 3, "cold": 5})


async def test_only_one_of_several_conditional_writers_succeeds(account: Account) -> None:
    winners = []

    async def create(writer: str) -> None:
        with suppress(ConditionError):
            body, metadata = once(writer.encode()), {"writer": writer}
            await account.write("c", "o", body, metadata=metadata, condition=lambda old: not old)
            winners.append(writer)

    async with trio.open_nursery() as nursery:
        for writer in "abcd":
            nursery.start_soon(create, writer)
    stored, data = await read_whole(account, "c", "o")
    assert winners == [data.decode()] == [stored.metadata["writer"]]
    await account.write("c", "o", once(b"new"), condition=lambda old: old == stored)
    with pytest.raises(ConditionError):
        await account.delete("c", "o", condition=lambda old: old == stored)
    assert (await read_whole(account, "c", "o"))[1] == b"new"


async def test_a_repeated_completion_lists_an_object_that_lacks_its_row(account, engine):
    multipart = account.multipart("images", "a")
    upload_id = await multipart.begin()
    await multipart.write(upload_id, 1, pieces(b"data"))
    with without_rows(engine, "images"):
        await multipart.complete(upload_id)
    assert await account.list("images") == []
    await multipart.complete(upload_id)
    assert [one.name for one in await account.list("images")] == ["a"]
