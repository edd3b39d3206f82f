"""Notification configurations: shown as they were set, refused where AWS refuses them."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from atoll.world.simulated import simulated_world
from storage.s3.events.targets import make_target
from storage.s3.settings import TARGET_SCHEMES, S3Settings, check_targets
from tests.storage.s3.events.events_steps import OTHER, SETTINGS, WEBHOOK, Hook, rule
from tests.storage.s3.s3_harness import S3, ApiError, Client, s3_api, service_model


@pytest.fixture
async def s3() -> AsyncIterator[S3]:
    async with s3_api(SETTINGS) as api:
        yield api


async def put(client: Client, *, skips: bool = True, **document: Any) -> None:
    await client.call("CreateBucket", Bucket="photos")
    await client.call(
        "PutBucketNotificationConfiguration",
        Bucket="photos",
        NotificationConfiguration=document,
        SkipDestinationValidation=skips,
    )


async def test_a_configuration_is_shown_as_it_was_set(tester: Client) -> None:
    topic = {"Id": "t", "TopicArn": OTHER, "Events": ["s3:ObjectRemoved:*"]}
    await put(
        tester,
        TopicConfigurations=[topic],
        QueueConfigurations=[rule(WEBHOOK, Prefix="a", Suffix="z")],
    )
    found = await tester.call("GetBucketNotificationConfiguration", Bucket="photos")
    assert found["TopicConfigurations"] == [topic]
    (queue,) = found["QueueConfigurations"]
    assert len(queue.pop("Id")) == 36
    assert queue["Filter"]["Key"]["FilterRules"] == [
        {"Name": "Prefix", "Value": "a"},
        {"Name": "Suffix", "Value": "z"},
    ]


async def test_all_events_that_aws_documents_can_be_asked_for(tester: Client) -> None:
    documented = service_model().shape_for("Event").enum
    assert "s3:ObjectRetention:Put" in documented
    for kind in documented:
        await put(tester, QueueConfigurations=[rule(WEBHOOK, kind)])


@pytest.mark.parametrize("setting", ["notification_targets", "minio_webhook_targets"])
async def test_a_rule_whose_target_was_removed_does_not_block_changes(setting: str) -> None:
    is_minio = setting == "minio_webhook_targets"
    settings = S3Settings(**{setting: {"hook" if is_minio else WEBHOOK: "http://hook/"}})
    events = ["s3:ObjectCreated:*", *["s3:ObjectAccessed:*"] * is_minio]
    old = {"Id": "old", "QueueArn": WEBHOOK, "Events": events}
    other = {"Id": "other", "QueueArn": WEBHOOK, "Events": ["s3:ObjectRemoved:*"]}
    async with s3_api(settings) as s3:
        tester = s3.clients["test:tester"]
        await put(tester, QueueConfigurations=[old, other])
        getattr(settings, setting).clear()
        await put(tester, skips=False, QueueConfigurations=[old])
        for refused in [old, other], [{**old, "Events": ["s3:ObjectTagging:*"]}]:
            with pytest.raises(ApiError, match="Unable to validate"):
                await put(tester, QueueConfigurations=refused)
        stored = await tester.request("GET", "/photos", "notification")
        assert [one.value("Id") for one in stored.xml("NotificationConfiguration")] == ["old"]


async def test_without_one_an_empty_one_is_shown(tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    found = await tester.call("GetBucketNotificationConfiguration", Bucket="photos")
    assert "QueueConfigurations" not in found


@pytest.mark.parametrize(
    "rules",
    [
        [rule("arn:aws:sqs:us-east-1:1:unknown")],
        [rule(WEBHOOK, "s3:ObjectEaten:*")],
        [rule(WEBHOOK, "ObjectCreated:*")],
        [rule(WEBHOOK, "s3:ObjectCreated:*", "s3:ObjectCreated:Put")],
        [rule(WEBHOOK), rule(OTHER, "s3:ObjectCreated:Put")],
        [rule(WEBHOOK, prefix="a"), rule(OTHER, prefix="ab")],
        [rule(WEBHOOK, suffix=".jpg"), rule(OTHER, suffix="g")],
        [rule(WEBHOOK, middle="a")],
        [rule() | {"Id": "x"}, rule(OTHER, "s3:ObjectRemoved:*") | {"Id": "x"}],
    ],
)
async def test_what_aws_refuses_is_refused(tester: Client, rules: list[dict[str, Any]]) -> None:
    with pytest.raises(ApiError) as caught:
        await put(tester, QueueConfigurations=rules)
    assert caught.value.code == "InvalidArgument"


@pytest.mark.parametrize(
    "rules",
    [
        [rule(WEBHOOK, prefix="a"), rule(OTHER, prefix="b")],
        [rule(WEBHOOK, prefix="a", suffix="x"), rule(OTHER, prefix="ab", suffix="y")],
        [rule(WEBHOOK), rule(OTHER, "s3:ObjectRemoved:Delete")],
    ],
)
async def test_what_cannot_be_mistaken_is_taken(tester: Client, rules: list[Any]) -> None:
    await put(tester, QueueConfigurations=rules)
    found = await tester.call("GetBucketNotificationConfiguration", Bucket="photos")
    assert len(found["QueueConfigurations"]) == len(rules)


async def test_targets_are_tried(
    s3: S3, tester: Client, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    hook, other = Hook(), Hook()
    nursery.start_soon(hook.serve, s3.memory.world, "hook:8080")
    nursery.start_soon(other.serve, s3.memory.world, "other:80")
    rules = [rule(), rule(OTHER, "s3:ObjectRemoved:*"), rule(OTHER, "s3:ObjectAcl:Put")]
    await put(tester, skips=False, QueueConfigurations=rules)
    for told in (hook, other):
        (message,) = told.messages
        assert message["Event"] == "s3:TestEvent"
        assert (message["Service"], message["Bucket"]) == ("Amazon S3", "photos")
        assert message["RequestId"]
        assert message["Time"].endswith("Z")


@pytest.mark.parametrize("answers", [[503], None], ids=["refuses", "away"])
async def test_a_target_that_takes_no_test_event_is_refused(
    s3: S3,
    tester: Client,
    nursery: trio.Nursery,
    autojump_clock: MockClock,
    answers: list[int] | None,
) -> None:
    if answers is not None:
        nursery.start_soon(Hook(answers=answers).serve, s3.memory.world, "hook:8080")
    with pytest.raises(ApiError) as caught:
        await put(tester, skips=False, QueueConfigurations=[rule()])
    assert caught.value.code == "InvalidArgument"
    assert caught.value.parsed["Error"]["ArgumentName"] == WEBHOOK
    found = await tester.call("GetBucketNotificationConfiguration", Bucket="photos")
    assert "QueueConfigurations" not in found


def test_targets_are_checked_at_start() -> None:
    assert check_targets(SETTINGS.notification_targets) is None
    assert check_targets({"hook": "http://hook/"})
    assert check_targets({"arn:x": "smtp://hook/"})
    assert check_targets({"arn:x": "http:///"})


def test_every_permitted_scheme_has_a_target() -> None:
    for scheme in TARGET_SCHEMES:
        assert make_target(simulated_world(1), f"{scheme}://hook/", timeout_s=1)
