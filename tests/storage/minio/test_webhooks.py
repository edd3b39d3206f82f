"""Webhooks from MinIO's variables, from the environment to the posted event."""

import pytest
import trio

from atoll.config import Config
from atoll.errors import OperatorError
from atoll.up.environment import settings_in
from atoll.up.flags import display_value
from storage.minio.environment import read_settings, translate
from storage.s3.settings import S3Settings
from tests.storage.s3.events.events_steps import Hook, keeper, rule
from tests.storage.s3.s3_harness import ApiError, s3_api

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


async def test_events_reach_the_webhooks_as_from_minio(autojump_clock, capsys):
    settings, hook = config_of(HOOKS)[S3Settings], Hook()
    assert not capsys.readouterr().err
    async with s3_api(settings) as s3, trio.open_nursery() as nursery:
        nursery.start_soon(hook.serve, s3.memory.world, "hook:80")
        root = s3.clients["test:tester"]
        await root.call("CreateBucket", Bucket="photos")

        async def configure(*rules):
            document = {"QueueConfigurations": list(rules)}
            await root.call(
                "PutBucketNotificationConfiguration",
                Bucket="photos",
                NotificationConfiguration=document,
            )

        with pytest.raises(ApiError, match="InvalidArgument"):
            await configure(rule("arn:minio:sqs::INTAKE_1:webhook"))
        await configure(
            rule("arn:minio:sqs::_:webhook", "s3:ObjectCreated:*", "s3:ObjectAccessed:*"),
            rule("arn:minio:sqs::Intake_1:webhook", prefix="a"),
            rule("arn:minio:sqs:us-east-1:Intake_1:webhook"),
        )
        async with keeper(s3, settings=settings):
            await root.call("PutObject", Bucket="photos", Key="a/b c", Body=b"data")
            await trio.sleep(5)
        nursery.cancel_scope.cancel()
    assert hook.told == [("s3:ObjectCreated:Put", "a%2Fb+c")] * 2
    assert {(one["EventName"], one["Key"]) for one in hook.messages} == {
        ("s3:ObjectCreated:Put", "photos/a/b c")
    }
    default, named = (head.split("\r\n") for head in sorted(hook.heads))
    assert "Authorization: Basic c2VjcmV0" in default
    assert "Authorization: Bearer hunter2" in named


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
def test_an_invalid_variable_is_refused(name, value):
    with pytest.raises(OperatorError, match=f"MINIO_NOTIFY_WEBHOOK_{name} must be"):
        config_of(HOOKS | {name: value})


def test_tokens_are_not_shown():
    shown = display_value(config_of(HOOKS), "s3.minio_webhook_targets")
    assert "/named" in shown
    assert "hunter2" not in shown


def test_the_metrics_are_public_only_on_request():
    name = "MINIO_PROMETHEUS_AUTH_TYPE"
    for value, is_public in (("public", True), ("jwt", False), ("", None)):
        assert read_settings({name: value}, "").get("s3.minio_metrics_public") is is_public
    with pytest.raises(OperatorError, match="jwt or public"):
        read_settings({name: "none"}, "")
