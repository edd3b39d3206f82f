"""`together` raises plain errors, which its callers can catch by their class."""

import pytest
import trio

from atoll.together import together


async def test_an_error_that_coincides_with_a_cancellation_is_not_grouped():
    async def fail():
        scope.cancel()
        raise KeyError

    async def run():
        async with together() as nursery:
            nursery.start_soon(fail)
            await trio.sleep_forever()

    with trio.CancelScope() as scope:
        with pytest.raises(KeyError):
            await run()
        await trio.lowlevel.checkpoint()
    assert scope.cancelled_caught


async def test_a_cancellation_alone_passes_through():
    with trio.move_on_after(0) as scope:
        async with together() as nursery:
            nursery.start_soon(trio.sleep_forever)
            await trio.sleep_forever()
    assert scope.cancelled_caught
