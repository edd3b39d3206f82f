"""Every consumer gets the data of every kind of object, unless it lacks the customer's key."""

import pytest

from tests.storage.proxy.content.consumers import CONSUMERS, WITHOUT_CUSTOMER_KEY, RefusedError
from tests.storage.proxy.content.kinds import (
    KINDS,
    STATES,
    moving_to_fragments,
    still_at_the_source,
)

pytestmark = pytest.mark.slow

SAMPLE = ["dynamic by POST", "symlink to static", "SSE-KMS", "SSE-C", "tiered"]


async def check_consumers(stage):
    problems = []
    for consumer in CONSUMERS:
        try:
            data = await consumer(stage)
        except Exception as error:
            lacks_key = stage.customer_key and consumer in WITHOUT_CUSTOMER_KEY
            if not (lacks_key and isinstance(error, RefusedError)):
                problems.append(f"{consumer.__name__}: {error!r:.200}")
        else:
            if data != stage.data:
                problems.append(f"{consumer.__name__}: {len(data)} wrong bytes")
    assert not problems, "\n".join(problems)


@pytest.mark.sample(state=[moving_to_fragments], kind=SAMPLE)
@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("kind", KINDS)
async def test_a_stored_object(stage, kind, state, autojump_clock):
    await state(stage, KINDS[kind])
    await check_consumers(stage)


@pytest.mark.sample(kind=["multipart"])
@pytest.mark.parametrize("kind", ["file or fragments", "multipart", "SSE-S3"])
async def test_an_object_that_is_not_imported_yet(stage, kind, autojump_clock):
    await still_at_the_source(stage, KINDS[kind])
    await check_consumers(stage)
