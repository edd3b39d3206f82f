"""Webhooks from MinIO's variables, from the environment to the posted event."""

from unittest.mock import Mock

import pytest
import trio

from atoll.config import Config
from atoll.features import FixedFeatures
from atoll.up.environment import settings_in
from atoll.up.flags import display_value
from storage.minio.environment import read_settings, translate
from storage.model.features import MINIO_WEBHOOKS
from storage.s3.settings import S3Settings
from tests.storage.s3.events.events_steps import Hook, keeper, rule
from tests.storage.s3.s3_harness import ApiError, s3_api

DEFAULT = "arn:minio:sqs::_:webhook"
ROOT = {"MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": "root secret"}
HOOKS = {
    "ENABLE": "on",
    "ENDPOINT": "http://hook:80/default",
    "AUTH_TOKEN": "Basic c2VjcmV0",
    "ENABLE_Intake_1": "true",
    "ENDPOINT_Intake_1": "http://hook:80/named",
    "AUTH_TOKEN_Intake_1": "hunter2",
}


def config_of(variables):
    named = {f"MINIO_NOTIFY_WEBHOOK_{name}": value for name, value in variables.items()}
    return Config().replace("the environment", settings_in(translate(ROOT | named)))


@pytest.fixture
def settings():
    return config_of(HOOKS)[S3Settings]


@pytest.fixture
async def root(autojump_clock, settings):
    async with s3_api(settings) as s3:
        await s3.clients["test:tester"].call("CreateBucket", Bucket="photos")
        yield s3.clients["test:tester"]


async def configure(root, *rules):
    document = {"QueueConfigurations": list(rules)}
    await root.call(
        "PutBucketNotificationConfiguration", Bucket="photos", NotificationConfiguration=document
    )


async def deliver(root, settings):
    """Return a webhook that has received the queued events."""
    hook = Hook()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(hook.serve, root._s3.memory.world, "hook:80")
        async with keeper(root._s3, settings=settings):
            await trio.sleep(5)
        nursery.cancel_scope.cancel()
    return hook


def test_valid_variables_cause_no_warning(capsys):
    assert config_of(HOOKS)[S3Settings].minio_webhook_targets.keys() == {"_", "Intake_1"}
    assert not capsys.readouterr().err


async def test_events_reach_the_webhooks_as_from_minio(root, settings):
    with pytest.raises(ApiError, match="InvalidArgument"):
        await configure(root, rule("arn:minio:sqs::INTAKE_1:webhook"))
    await configure(
        root,
        rule(DEFAULT, "s3:ObjectCreated:*", "s3:ObjectAccessed:*"),
        rule("arn:minio:sqs::Intake_1:webhook", prefix="a"),
        rule("arn:minio:sqs:us-east-1:Intake_1:webhook"),
    )
    await root.call("PutObject", Bucket="photos", Key="a/b c", Body=b"data")
    hook = await deliver(root, settings)
    assert hook.kinds_and_keys == [("s3:ObjectCreated:Put", "a%2Fb+c")] * 2
    assert {(one["EventName"], one["Key"]) for one in hook.messages} == {
        ("s3:ObjectCreated:Put", "photos/a/b c")
    }
    default, named = (head.split("\r\n") for head in sorted(hook.heads))
    assert "Authorization: Basic c2VjcmV0" in default
    assert "Authorization: Bearer hunter2" in named


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_a_message_has_the_metadata_of_its_own_upload(root, settings, is_versioned):
    if is_versioned:
        enabled = {"Status": "Enabled"}
        await root.call("PutBucketVersioning", Bucket="photos", VersioningConfiguration=enabled)
    await configure(root, rule(DEFAULT))
    where = {"Bucket": "photos", "Key": "a"}
    for kind in ("png", "gif"):
        attributes = {"ContentType": f"image/{kind}", "Metadata": {"job-id": kind}}
        await root.call("PutObject", **where, **attributes, Body=b"the same ETag")
    await root.call("PutObjectTagging", **where, Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
    objects = [
        one["Records"][0]["s3"]["object"] for one in (await deliver(root, settings)).messages
    ]
    png, gif = (
        (f"image/{kind}", {"content-type": f"image/{kind}", "X-Amz-Meta-Job-Id": kind})
        for kind in ("png", "gif")
    )
    metadata = [(one.get("contentType"), one.get("userMetadata")) for one in objects]
    assert metadata == [png if is_versioned else (None, None), gif]


async def test_a_rule_for_reads_is_refused_or_warned_of(root, monkeypatch):
    log = Mock()
    monkeypatch.setattr("storage.s3.subresources.notification.log", log, raising=False)
    with pytest.raises(ApiError, match="InvalidArgument"):
        await configure(root, rule(DEFAULT, "s3:ObjectAccessed:Get", "s3:ObjectAccessed:Head"))
    await configure(root, rule(DEFAULT))
    log.warning.assert_not_called()
    await configure(root, rule(DEFAULT, "s3:ObjectCreated:*", "s3:ObjectAccessed:*"))
    assert log.warning.call_args.kwargs == {"bucket": "photos", "target": DEFAULT}


async def test_a_rule_needs_upgraded_nodes(root):
    root._s3.memory.store.features = FixedFeatures([MINIO_WEBHOOKS])
    with pytest.raises(ApiError, match="ServiceUnavailable"):
        await configure(root, rule(DEFAULT))
    await configure(root)


@pytest.mark.parametrize(
    "variables",
    [
        {"ENDPOINT_A": "http://hook/"},
        {"AUTH_TOKEN": "hunter2"},
        {"ENABLE_A": "on"},
        {"QUEUE_DIR": "/events"},
        {"CLIENT_CERT_A": "/cert"},
    ],
)
def test_a_variable_without_effect_is_named(variables, capsys):
    assert not config_of(variables)[S3Settings].minio_webhook_targets
    assert f"MINIO_NOTIFY_WEBHOOK_{next(iter(variables))} has no effect" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ENABLE", "maybe"),
        ("ENDPOINT", "hook:80"),
        ("ENDPOINT", "http://a:b/"),
        ("AUTH_TOKEN", "a\nb"),
    ],
)
def test_an_invalid_variable_disables_only_its_webhook(name, value, capsys):
    assert list(config_of(HOOKS | {name: value})[S3Settings].minio_webhook_targets) == ["Intake_1"]
    assert f"MINIO_NOTIFY_WEBHOOK_{name} must be" in capsys.readouterr().err


def test_tokens_are_not_shown():
    shown = display_value(config_of(HOOKS), "s3.minio_webhook_targets")
    assert "/named" in shown
    assert "hunter2" not in shown


def test_the_metrics_are_public_only_on_request(capsys):
    name = "MINIO_PROMETHEUS_AUTH_TYPE"
    for value, is_public in (("public", True), ("jwt", False), ("", None)):
        assert read_settings({name: value}, "").get("s3.minio_metrics_public") is is_public
    assert read_settings({name: '"public"'}, "")["s3.minio_metrics_public"] is False
    assert "jwt or public" in capsys.readouterr().err
