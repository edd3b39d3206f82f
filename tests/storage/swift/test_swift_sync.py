"""Containers that are kept alike: here two of one store, which speaks to itself as to another."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
import trio

from atoll.world import Stream
from storage.model.errors import ObjectMissingError, OutcomeUnknownError
from storage.proxy.content.reading import verbatim
from storage.proxy.registers.reachable import for_reader
from storage.s3.events.delivery import Delivery
from storage.s3.events.task import TaskFailedError
from storage.swift.sync import notes
from storage.swift.sync.existing import send_existing
from storage.swift.sync.realms import Realms, RealmsFileError, sign
from storage.swift.sync.sending import Synchronizer
from tests.distinct import distinct_bytes
from tests.storage.minority import AVAILABLE, only_dead
from tests.storage.s3.replication.test_early_events import announce_early
from tests.storage.swift.swift_harness import Client, Swift, swift_api
from tests.storage.swift.swift_oracle import ContainerSyncRealms
from tests.storage.unlisted import without_rows
from tests.storage.wrong_clocks import DAY_S, add_peer, jump

REALMS = """
[realm1]
key = one
key2 = two
cluster_here = http://here:80/v1/
cluster_away = http://away:80/v1/
"""
Autojump = trio.abc.Clock
KEY = {"x_container_sync_key": "user key"}


@pytest.fixture
def realms(tmp_path: Path) -> Realms:
    path = tmp_path / "container-sync-realms.conf"
    path.write_text(REALMS)
    return Realms.load(path, "//realm1/here")


async def serve(swift: Swift, broken: set[str]) -> None:
    """Answer HTTP at `here` with the application itself, and 500 for some paths."""
    listener = await swift.memory.world.network.listen("here:80")
    try:
        async with trio.open_nursery() as nursery:
            while True:
                nursery.start_soon(talk, swift, await listener.accept(), broken)
    finally:
        with trio.CancelScope(shield=True):
            await listener.aclose()


async def talk(swift: Swift, stream: Stream, broken: set[str]) -> None:
    data = b""
    while True:
        while b"\r\n\r\n" not in data:
            if not (more := await stream.receive()):
                return
            data += more
        head, _, data = data.partition(b"\r\n\r\n")
        first, *lines = head.decode("latin-1").split("\r\n")
        pairs = (line.partition(": ") for line in lines)
        headers = [(name, value.encode("latin-1")) for name, _, value in pairs]
        length = int(dict(headers)["Content-Length"])
        while len(data) < length:
            if not (more := await stream.receive()):
                return
            data += more
        body, data = data[:length], data[length:]
        method, target, _ = first.split(" ")
        path, _, query = target.partition("?")
        if path in broken:
            await stream.send(b"HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n")
            continue
        given = [one for one in headers if one[0].lower() not in ("host", "content-length")]
        answer = await swift.anonymous.request(method, path, given, body, query=query)
        lines = [b"%b: %b\r\n" % header for header in answer.header_list]
        reply = b"HTTP/1.1 %d It\r\n%b\r\n" % (answer.status, b"".join(lines))
        await stream.send(reply + answer.body)


class Pair:
    """Two containers: `c` of AUTH_test and `d` of AUTH_test2.

    Attributes:
        broken: paths that are answered with 500 between clusters.
    """

    def __init__(self, swift: Swift, realms: Realms) -> None:
        self.broken: set[str] = set()
        self.swift = swift
        self.synchronizer = Synchronizer(swift.memory.world, swift.memory.store, realms)
        self.one, self.two = swift.clients["test:tester"], swift.clients["test2:tester2"]

    async def settle(self, seconds: float = 5) -> None:
        """Send what is to be sent, for some time."""
        memory = self.swift.memory
        replicas = {number: device.replica for number, device in memory.devices.items()}
        delivery = Delivery(
            memory.world,
            replicas,
            (),
            lambda name, count: None,
            age_s_max=3600,
            backlog_max=100,
            copying=[self.synchronizer.route],
            time=memory.store.time,
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(delivery.run, 0.5)
            await send_existing(memory.store, self.synchronizer)
            await trio.sleep(seconds)
            nursery.cancel_scope.cancel()


@asynccontextmanager
async def pair_of(realms: Realms) -> AsyncIterator[Pair]:
    async with swift_api(realms=realms) as swift, trio.open_nursery() as nursery:
        pair = Pair(swift, realms)
        nursery.start_soon(serve, swift, pair.broken)
        await pair.one("PUT", "c", x_container_sync_to="//realm1/here/AUTH_test2/d", **KEY)
        await pair.two("PUT", "d", x_container_sync_to="//realm1/HERE/AUTH_test/c", **KEY)
        yield pair
        nursery.cancel_scope.cancel()


@pytest.fixture
async def pair(realms: Realms) -> AsyncIterator[Pair]:
    async with pair_of(realms) as made:
        yield made


async def test_what_happens_in_one_happens_in_the_other(
    pair: Pair, autojump_clock: Autojump
) -> None:
    one, two = pair.one, pair.two
    await one("PUT", "c", "a é%", body=b"1", content_type="text/a", x_object_meta_color="é")
    await two("PUT", "d", "b", body=distinct_bytes(100_000))
    await pair.settle()
    copy = await two("GET", "d", "a é%")
    assert (copy.body, copy["content-type"], copy["x-object-meta-color"]) == (b"1", "text/a", "é")
    assert copy["x-timestamp"] == (await one("HEAD", "c", "a é%"))["x-timestamp"]
    assert (await one("GET", "c", "b")).body == distinct_bytes(100_000)
    rows = [
        (await one("GET", "c", query="format=json")).body,
        (await two("GET", "d", query="format=json")).body,
    ]
    assert rows[0] == rows[1], "with the time of the writing"
    await two("POST", "d", "a é%", x_object_meta_color="red")
    await one("DELETE", "c", "b")
    await pair.settle()
    assert (await one("HEAD", "c", "a é%"))["x-object-meta-color"] == "red"
    assert (await two("HEAD", "d", "b")).status == 404


async def test_a_write_is_sent_although_an_event_was_early(pair, autojump_clock, monkeypatch):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pair.settle, 20)
        await trio.sleep(1)
        announce_early(pair.swift.memory, monkeypatch)
        await pair.one("PUT", "c", "o", body=distinct_bytes(100))
    assert (await pair.two("GET", "d", "o")).body == distinct_bytes(100)


async def test_the_last_write_wins_and_nothing_comes_back(
    pair: Pair, autojump_clock: Autojump
) -> None:
    one, two = pair.one, pair.two
    await one("PUT", "c", "o", body=b"older")
    await trio.sleep(1)
    await two("PUT", "d", "o", body=b"newer")
    await pair.settle()
    assert (await one("GET", "c", "o")).body == (await two("GET", "d", "o")).body == b"newer"
    await one("DELETE", "c", "o")
    await pair.settle()
    await pair.settle()
    assert (await one("HEAD", "c", "o")).status == (await two("HEAD", "d", "o")).status == 404
    await two("PUT", "d", "o", body=b"again")
    await pair.settle()
    assert (await one("GET", "c", "o")).body == b"again"


async def test_what_comes_back_from_an_archive_is_written_anew(
    pair: Pair, autojump_clock: Autojump
) -> None:
    """With the time of its first writing the other cluster would think it old."""
    await pair.one("PUT", "c", "a", body=b"1")
    await pair.settle()
    first = await pair.two("HEAD", "d", "a")
    await pair.two("PUT", "old")
    assert (await pair.two("POST", "d", x_versions_location="old")).status == 204
    await pair.two("PUT", "d", "a", body=b"2")
    await pair.two("DELETE", "d", "a")
    back = await pair.two("GET", "d", "a")
    assert back.body == b"1"
    assert back["x-timestamp"] > first["x-timestamp"]


async def test_an_expired_object_counts_as_deleted(pair: Pair, autojump_clock: Autojump) -> None:
    """The other cluster refuses it, and the retries would delay the container's other objects."""
    one, two = pair.one, pair.two
    await one("PUT", "c", "replaced", body=b"old")
    await pair.settle()
    for name in ("new", "replaced"):
        await one("PUT", "c", name, body=b"expiring", x_delete_after="10")
    await one("PUT", "c", "later", body=b"1")
    await trio.sleep(11)
    await pair.settle(1)
    assert (await two("GET", "d")).lines == ["later"]
    assert (await two("GET", "d", "replaced")).status == 404


async def test_one_fast_clock_deletes_no_copy(pair: Pair, autojump_clock: Autojump) -> None:
    memory = pair.swift.memory
    await pair.one("PUT", "c", "o", body=b"old")
    await pair.settle()
    await pair.one("PUT", "c", "o", body=b"new", x_delete_after="3600")
    add_peer(memory.store.time, memory.world.clock)
    jump(memory.world.clock, DAY_S)
    await pair.settle(1)
    jump(memory.world.clock, -DAY_S)
    assert (await pair.two("GET", "d", "o")).status == 200


async def test_what_was_there_before_is_sent(pair: Pair, autojump_clock: Autojump) -> None:
    one, two = pair.one, pair.two
    await one("POST", "c", x_container_sync_to="")
    for number in range(5):
        await one("PUT", "c", f"o{number}", body=b"x")
    await pair.settle()
    assert (await two("GET", "d")).lines == []
    await one("POST", "c", x_container_sync_to="//realm1/here/AUTH_test2/d")
    await pair.settle()
    assert (await two("GET", "d")).lines == [f"o{number}" for number in range(5)]


async def test_what_was_refused_is_sent_later(pair: Pair, autojump_clock: Autojump) -> None:
    one, two = pair.one, pair.two
    await one("PUT", "c", "gone", body=b"1")
    await pair.settle()
    await two("POST", "d", x_container_sync_key="another key")
    await one("DELETE", "c", "gone")
    await one("PUT", "c", "new", body=b"1")
    await pair.settle(60)
    assert (await two("GET", "d")).lines == ["gone"]
    await two("POST", "d", **KEY)
    await pair.settle()
    assert (await two("GET", "d")).lines == ["new"]


async def test_large_objects_and_links_stay_what_they_are(
    pair: Pair, autojump_clock: Autojump
) -> None:
    one, two = pair.one, pair.two
    for client in (one, two):
        await client("PUT", "s")
        await client("PUT", "s", "1", body=b"segment")
    manifest = b'[{"path": "s/1", "range": "0-2"}, {"data": "YQ=="}]'
    await one("PUT", "c", "slo", query="multipart-manifest=put", body=manifest)
    await one("PUT", "c", "link", x_symlink_target="s/1", content_length="0")
    await pair.settle()
    assert (await two("GET", "d", "slo")).body == b"sega"
    assert (await two("HEAD", "d", "slo"))["x-static-large-object"] == "True"
    assert (await two("GET", "d", "link")).body == b"segment"
    assert (await two("HEAD", "d", "link", query="symlink=get"))["x-symlink-target"] == "s/1"


@pytest.mark.parametrize("is_there_before", [False, True])
async def test_what_leads_to_missing_objects_waits_and_holds_up_nothing(
    pair: Pair, autojump_clock: Autojump, *, is_there_before: bool
) -> None:
    one, two = pair.one, pair.two
    if is_there_before:
        await one("POST", "c", x_container_sync_to="")
    await one("PUT", "s")
    etag = (await one("PUT", "s", "1", body=b"segment"))["etag"]
    await one("PUT", "c", "a", query="multipart-manifest=put", body=b'[{"path": "s/1"}]')
    link = {"x_symlink_target": "s/1", "x_symlink_target_etag": etag, "content_length": "0"}
    assert (await one("PUT", "c", "b", **link)).status == 201
    await one("PUT", "c", "plain", body=b"1")
    await one("POST", "c", x_container_sync_to="//realm1/here/AUTH_test2/d")
    await pair.settle()
    assert (await two("GET", "d")).lines == ["plain"]
    await two("PUT", "s")
    await two("PUT", "s", "1", body=b"segment")
    await pair.settle()
    assert (await two("GET", "d")).lines == ["a", "b", "plain"]
    assert (await two("GET", "d", "a")).body == (await two("GET", "d", "b")).body == b"segment"


async def pending(pair: Pair) -> list[str]:
    return [one.object async for one in notes.waiting(pair.swift.memory.store) if one.object]


@pytest.mark.parametrize("loss", ["deleted", "replaced", "container deleted"])
async def test_an_object_whose_target_is_gone_at_the_source_is_skipped(
    pair: Pair, autojump_clock: Autojump, monkeypatch, loss: str
) -> None:
    skipped = set()
    log = Mock(error=lambda _, **facts: skipped.add(facts["object"]))
    monkeypatch.setattr("storage.swift.sync.existing.log", log)
    one = pair.one

    async def put_manifest(name: str, segment: str) -> None:
        body = b'[{"data": "YQ=="}, {"path": "%b"}]' % segment.encode()
        assert (
            await one("PUT", "c", name, query="multipart-manifest=put", body=body)
        ).status == 201

    async def put_link(name: str, target: str, **headers: str) -> None:
        answer = await one("PUT", "c", name, x_symlink_target=target, content_length="0", **headers)
        assert answer.status == 201

    for container in ("s", "kept"):
        await one("PUT", container)
        etag = (await one("PUT", container, "1", body=b"segment"))["etag"]
    await put_manifest("manifest", "s/1")
    await put_manifest("nested", "c/manifest")
    await put_link("link", "s/1", x_symlink_target_etag=etag)
    await put_manifest("linked", "c/link")
    await put_manifest("intact", "kept/1")
    await put_link("intact link", "kept/1", x_symlink_target_etag=etag)
    broken, intact = {"manifest", "nested", "link", "linked"}, {"intact", "intact link"}
    await pair.settle()
    await pair.settle()
    assert (set(await pending(pair)), skipped) == (broken | intact, set())

    if loss == "replaced":
        await one("PUT", "s", "1", body=b"another")
    else:
        await one("DELETE", "s", "1")
    if loss == "container deleted":
        assert (await one("DELETE", "s")).status == 204
    await pair.settle()
    assert (set(await pending(pair)), skipped) == (intact, broken)


@pytest.mark.parametrize("is_there_before", [False, True])
async def test_an_object_that_breaks_the_other_cluster_holds_up_no_other(
    pair: Pair, autojump_clock: Autojump, *, is_there_before: bool
) -> None:
    one, two = pair.one, pair.two
    if is_there_before:
        await one("POST", "c", x_container_sync_to="")
    pair.broken.add("/v1/AUTH_test2/d/a")
    for name in "abc":
        await one("PUT", "c", name, body=b"1")
    await one("POST", "c", x_container_sync_to="//realm1/here/AUTH_test2/d")
    await pair.settle(60)
    assert (await two("GET", "d")).lines == ["b", "c"]
    pair.broken.clear()
    await pair.settle(60)
    assert (await two("GET", "d")).lines == ["a", "b", "c"]


async def ask(client: Client, method: str = "PUT", **changes: str) -> int:
    """Ask as another cluster would, but for the changes."""
    fields = {"path": "/v1/AUTH_test/c/o", "moment": "1700000000.00000", "nonce": "n"}
    fields |= {"realm_key": "one", "user_key": "user key", **changes}
    signature = sign(
        method,
        fields["path"],
        fields["moment"],
        fields["nonce"],
        fields["realm_key"],
        fields["user_key"],
    )
    headers = {"x-container-sync-auth": f"realm1 n {signature}", "x-timestamp": "1700000000.00000"}
    return (await client.request(method, "/v1/AUTH_test/c/o", headers, b"x")).status


async def test_only_clusters_of_the_realm_get_in(pair: Pair) -> None:
    anonymous = pair.swift.anonymous
    assert await ask(anonymous) == 201
    assert await ask(anonymous, realm_key="two") == 202  # it is there already
    assert await ask(anonymous, "DELETE") == 409
    for wrong in (
        {"realm_key": "three"},
        {"user_key": "other"},
        {"path": "/v1/AUTH_test/c/p"},
        {"moment": "1800000000.00000"},
        {"nonce": "m"},
    ):
        assert await ask(anonymous, **wrong) == 401
    assert (await anonymous("GET", "c", "o", x_container_sync_auth="realm1 n")).status == 401


@pytest.mark.parametrize(
    ("place", "text"),
    [
        ("http://here/v1/AUTH_test2/d", b"Full URLs are not allowed"),
        ("//realm1/here/AUTH_test2", b"Invalid X-Container-Sync-To format"),
        ("//realm2/here/AUTH_test2/d", b"No realm key for"),
        ("//realm1/there/AUTH_test2/d", b"No cluster endpoint for"),
    ],
)
async def test_where_a_container_cannot_be_kept(pair: Pair, place: str, text: bytes) -> None:
    answer = await pair.one("POST", "c", x_container_sync_to=place)
    assert answer.status == 400
    assert answer.body.startswith(text)


async def test_versions_are_not_kept_alike(pair: Pair) -> None:
    assert (await pair.one("POST", "c", x_versions_enabled="true")).status == 400
    await pair.one("PUT", "v", x_versions_enabled="true")
    place = {"x_container_sync_to": "//realm1/here/AUTH_test2/d"}
    assert (await pair.one("POST", "v", **place)).status == 400


async def test_info_names_the_realms(pair: Pair) -> None:
    told = (await pair.one.request("GET", "/info")).json["container_sync"]
    assert told == {"realms": {"REALM1": {"clusters": {"HERE": {"current": True}, "AWAY": {}}}}}


def test_requests_are_signed_as_swift_signs_them(tmp_path: Path) -> None:
    path = tmp_path / "realms.conf"
    path.write_text(REALMS)
    theirs = ContainerSyncRealms(str(path), None)
    asked = ("PUT", "/v1/AUTH_a/c/%C3%A9", "1700000000.00000", "nonce", "one", "ué")
    assert sign(*asked) == theirs.get_sig(*asked)
    assert Realms.load(path).info().keys() == set(theirs.realms())


def test_a_file_that_is_none(tmp_path: Path) -> None:
    path = tmp_path / "realms.conf"
    path.write_text("key = without a section")
    for place in (path, tmp_path / "missing"):
        with pytest.raises(RealmsFileError):
            Realms.load(place)


async def test_an_object_whose_payload_moves_is_sent_again(pair, monkeypatch, autojump_clock):
    """A transition or a policy move replaces the payload, and causes no event."""

    def fail_once(*_):
        monkeypatch.setattr("storage.swift.sync.sending.verbatim", verbatim)
        raise ObjectMissingError("a")

    await pair.settle()
    await pair.one("PUT", "c", "a", body=b"1")
    monkeypatch.setattr("storage.swift.sync.sending.verbatim", fail_once)
    await pair.settle()
    assert (await pair.two("GET", "d", "a")).body == b"1"


async def test_two_keepers_may_settle_the_same_note(pair: Pair) -> None:
    store = pair.swift.memory.store
    waiting = [note async for note in notes.waiting(store)]
    assert waiting
    for note in 2 * waiting:
        await notes.settle(store, note)
    assert not [note async for note in notes.waiting(store)]


async def test_an_object_that_has_arrived_without_its_row_is_listed_when_it_is_sent_again(pair):
    with without_rows(pair.swift.memory.store, "c"):
        assert await ask(pair.swift.anonymous) == 201
    assert (await pair.one("GET", "c")).lines == []
    assert await ask(pair.swift.anonymous) == 202
    assert (await pair.one("GET", "c")).lines == ["o"]


async def send_without_row(pair):
    """Send an object whose row is lost; return the function that sends it again."""
    store = pair.swift.memory.store
    await pair.one("PUT", "c", "o", body=b"1")
    send = partial(pair.synchronizer.send, await store.container("AUTH_test", "c"), "o")
    with without_rows(store, "d"):
        await send()
    assert (await pair.two("GET", "d")).lines == []
    return send


async def test_an_object_that_the_sender_finds_at_the_destination_is_listed(pair):
    send = await send_without_row(pair)
    await send()
    assert (await pair.two("GET", "d")).lines == ["o"]
    with patch.object(pair.swift.memory.store, "relist") as relist:
        await send()
    relist.assert_not_called()


async def test_the_sender_fails_while_the_destination_cannot_list_the_object(pair):
    send = await send_without_row(pair)
    failure = OutcomeUnknownError("too few devices confirmed the listing")
    with (
        patch.object(pair.swift.memory.store, "relist", side_effect=failure),
        pytest.raises(TaskFailedError),
    ):
        await send()


async def test_only_a_majority_tells_a_sender_that_an_object_has_arrived(realms, autojump_clock):
    async with swift_api(realms=realms, **AVAILABLE) as swift:
        client = swift.clients["test:tester"]
        await client("PUT", "c", **KEY)
        assert await ask(swift.anonymous) == 201
        only_dead(swift, 1, 2)
        for_reader.set(True)  # as a worker does for a HEAD
        assert (await client("HEAD", "c", "o")).status == 200
        with patch.object(swift.memory.store, "ensure_listed"):  # its rows may have a majority
            assert await ask(swift.anonymous, "HEAD") == 503
