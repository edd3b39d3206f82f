"""Sources that differ from Atoll: in the order of listings, encodings, archives and regions."""

import gzip
import re
from dataclasses import replace

import pytest
import trio

from atoll.errors import OperatorError
from atoll.features import FeatureUnavailableError, FixedFeatures
from storage.importer import s3_source
from storage.importer.survey import Verifier
from storage.model.features import IMPORT_TOKENS
from tests.storage.importer.migration import ADDRESS, BUCKET, migration
from tests.storage.proxy.moving_env import move_bucket

_ENTRY = re.compile(rb"<Version>.*?</Version>|<DeleteMarker>.*?</DeleteMarker>")
ORDERS = {
    "markers first": lambda entries: sorted(entries, key=lambda entry: entry[:2]),
    "markers last": lambda entries: sorted(entries, key=lambda entry: entry[:2], reverse=True),
    "oldest first": reversed,
}


def respond(method, answer, body, status=200):
    answer.status, answer.body = status, body if method == "GET" else b""
    answer.headers["content-length"] = str(len(body))


async def fill(both, order, pause_s):
    await both.create(versioned=True)
    for key, steps in {"live": "PDP", "gone": "PDPD", "newer": "PP"}.items():
        for number, step in enumerate(steps):
            await trio.sleep(pause_s)
            await (
                both.old.put(key, b"%d" % number)
                if step == "P"
                else both.old.call("DeleteObject", key)
            )

    def tamper(method, target, answer):
        entries = iter(ORDERS[order](_ENTRY.findall(answer.body)))
        answer.body = _ENTRY.sub(lambda _: next(entries), answer.body)

    both.tamper = tamper


@pytest.mark.sample(pause_s=[0])
@pytest.mark.parametrize("pause_s", [0, 1])
@pytest.mark.parametrize("order", ORDERS)
async def test_the_order_of_a_version_listing_does_not_matter(both, autojump_clock, order, pause_s):
    await fill(both, order, pause_s)
    for step in (both.start, both.copy):
        await step()
        assert [await both.new.get(key) for key in ("live", "gone", "newer")] == [
            b"2",
            "NoSuchKey",
            b"1",
        ]
    assert await both.differences() == []
    if pause_s:
        assert await both.new.versions() == await both.source_versions()


@pytest.mark.parametrize(
    ("order", "difference"),
    [
        ("markers first", ("live", "it exists at the source, but is deleted here")),
        ("markers last", ("gone", "it exists here, but is deleted at the source")),
        ("oldest first", ("newer", "another version is current at the source")),
    ],
)
async def test_verification_catches_an_importer_that_misorders(
    both, autojump_clock, monkeypatch, order, difference
):
    entry = s3_source._entry
    monkeypatch.setattr(s3_source, "_entry", lambda listed: entry(listed)._replace(is_latest=None))
    await fill(both, order, 1)
    await both.run()
    assert difference in await both.differences()


async def test_verification_compares_plain_gets(both, autojump_clock):
    await both.create(versioned=True)
    await both.old.put("a")
    await both.run()
    both.tamper = lambda method, target, answer: (
        target.endswith("/a") and respond(method, answer, b"else")
    )
    assert await both.differences() == [("a", "its content differs")]


async def test_a_bucket_may_move_during_its_verification(autojump_clock, monkeypatch):
    async def move_and_verify(*arguments, verify=Verifier.verify):
        await move_bucket(both.target.memory, "AUTH_test", BUCKET, 1)
        await verify(*arguments)

    async with migration(policies=("old=1,default", "new=1")) as both:
        await both.create(versioned=True)
        await both.old.put("a", bytes(5000))
        await both.run()
        monkeypatch.setattr(Verifier, "verify", move_and_verify)
        assert await both.differences() == []


async def test_a_bucket_may_be_deleted_during_its_verification(both, autojump_clock, monkeypatch):
    await both.create()
    await both.old.put("a")
    await both.run()
    store = both.target.memory.store

    async def delete_and_verify(self, bucket, settings, verify=Verifier.verify):
        await store.delete_object(bucket.container.local, "a")
        await store.containers.delete(bucket.container.account, BUCKET)
        await verify(self, bucket, settings)

    monkeypatch.setattr(Verifier, "verify", delete_and_verify)
    assert await both.differences() == [("", "the bucket is missing here")]


@pytest.mark.parametrize("always_unpacks", [False, True])
async def test_content_is_copied_as_stored_or_not_at_all(both, autojump_clock, always_unpacks):
    text = b"text" * 100
    packed = gzip.compress(text)
    await both.create()
    await both.old.put("packed", packed, ContentEncoding="gzip")
    await both.old.put("text", text)

    def tamper(method, target, answer):
        assert "SignedHeaders=accept-encoding" not in both.head
        accepts = "accept-encoding: gzip" in both.head
        if target.endswith("/packed") and (always_unpacks or not accepts):
            del answer.headers["content-encoding"]
            respond(method, answer, text)
        elif target.endswith("/text") and accepts:
            answer.headers["content-encoding"] = "gzip"
            respond(method, answer, packed)
        else:
            return
        answer.headers["etag"] = f"W/{answer.headers['etag']}"

    both.tamper = tamper
    await both.run()
    assert await both.new.get("text") == text
    assert "ContentEncoding" not in await both.new.call("HeadObject", "text")
    if always_unpacks:
        assert ["no-transform" in failure.reason for failure in await both.failures()] == [True]
    else:
        assert (await both.new.get("packed"), await both.differences()) == (packed, [])
        assert (await both.new.call("HeadObject", "packed"))["ContentEncoding"] == "gzip"


async def test_an_archived_object_is_named_until_it_is_restored(both, autojump_clock):
    await both.create()
    for key in ("cold", "restored"):
        await both.old.put(key, StorageClass="GLACIER")

    def tamper(method, target, answer):
        if method == "GET" and target.endswith("/cold"):
            respond(method, answer, b"<Error><Code>InvalidObjectState</Code></Error>", 403)

    both.tamper = tamper
    [plan] = await both.operations.plan(await both.job())
    assert "archived objects, until they are restored at the source (1): 'cold'" in plan.omissions
    await both.run()
    assert [(one.name, "restore it" in one.reason) for one in await both.failures()] == [
        ("cold", True)
    ]
    assert await both.new.get("cold") == "ServiceUnavailable"
    both.tamper = lambda *_: None
    assert ((await both.run()).state, await both.differences()) == ("complete", [])


async def test_a_bucket_in_another_region_is_found(both, autojump_clock, nursery):
    await both.create()
    await both.old.put("a")

    async def accept(listener):
        while True:
            nursery.start_soon(both.serve, await listener.accept())

    for host in ("s3.cloud.test", "s3.eu-west-1.cloud.test"):
        nursery.start_soon(accept, await both.target.memory.world.network.listen(f"{host}:80"))

    def tamper(method, target, answer):
        if BUCKET in target and "/eu-west-1/s3/" not in both.head:
            answer.headers.pop("x-amz-bucket-region", None)
            respond(method, answer, b"<Error><Region>eu-west-1</Region></Error>", 400)
        elif BUCKET in target and "Host: s3.eu-west-1." not in both.head:
            answer.headers["x-amz-bucket-region"] = "eu-west-1"
            respond(method, answer, b"<Error><Endpoint>other.test</Endpoint></Error>", 301)

    both.tamper = tamper
    with pytest.raises(OperatorError, match="it is in region eu-west-1"):
        await both.start()
    address = replace(ADDRESS, url="http://s3.cloud.test")
    job = await both.operations.define("old", address, "secret", "AUTH_test")
    await both.operations.start(job, None, owner="test:tester")
    assert ((await both.copy()).state, await both.new.get("a")) == ("complete", b"data")


async def test_a_session_token_is_sent_and_can_be_renewed(both, autojump_clock):
    await both.create()
    await both.old.put("a")

    def tamper(method, target, answer):
        if f"x-amz-security-token: {valid}\r" not in both.head:
            respond(method, answer, b"<Error><Code>ExpiredToken</Code></Error>", 400)

    both.tamper = tamper
    for token, state in (("first", "incomplete"), ("second", "complete")):
        valid = token
        job = await both.operations.define("old", ADDRESS, f"secret\n{token}", "AUTH_test")
        await both.operations.start(job, None, owner="test:tester")
        valid = "second"
        assert (await both.copy()).state == state
    both.operations.store.features = FixedFeatures(without=[IMPORT_TOKENS])
    with pytest.raises(FeatureUnavailableError):
        await both.operations.start(job, None, owner="test:tester")
