"""Sends a test event to each target of a new configuration before accepting it.

S3 User Guide, "Event message structure" and "Granting permissions to publish event notification
messages to a destination".
"""

from __future__ import annotations

import json
from collections.abc import Iterable

import trio

from atoll.world import World, wall_ms
from storage.model.dates import iso
from storage.model.timestamp import at_milliseconds
from storage.s3.errors import S3Error
from storage.s3.events.targets import make_target
from storage.s3.events.task import TaskFailedError
from storage.s3.request import Request
from storage.s3.settings import S3Settings

SKIP_HEADER = b"x-amz-skip-destination-validation"


async def try_targets(
    request: Request, arns: Iterable[str], world: World, settings: S3Settings
) -> None:
    """Send a test event to all targets concurrently. On cancel: some may have received it.

    Args:
        request: the request with the configuration.
        arns: ARNs of configured targets.
        world: provides clock and network.
        settings: contains the configured targets.

    Raises:
        S3Error: InvalidArgument: a target does not accept it.
    """
    message = _test_event(request, wall_ms(world.clock))
    failures: dict[str, str] = {}

    async def try_one(arn: str) -> None:
        url, timeout_s = settings.notification_targets[arn], settings.notification_timeout_s
        target = make_target(world, url, timeout_s)
        try:
            await target.send(message)
        except TaskFailedError:
            failures[arn] = "The destination does not take a test event"
        finally:
            await target.aclose()

    async with trio.open_nursery() as nursery:
        for arn in sorted(set(arns)):
            nursery.start_soon(try_one, arn)
    for arn, reason in sorted(failures.items()):
        raise S3Error(
            "InvalidArgument",
            "Unable to validate the following destination configurations",
            ArgumentName=arn,
            ArgumentValue=reason,
        )


def _test_event(request: Request, wall_ms: int) -> bytes:
    event = {
        "Service": "Amazon S3",
        "Event": "s3:TestEvent",
        "Time": iso(at_milliseconds(wall_ms)),
        "Bucket": request.bucket,
        "RequestId": request.id,
        "HostId": request.ids.host_id,
    }
    return json.dumps(event, separators=(",", ":")).encode()
