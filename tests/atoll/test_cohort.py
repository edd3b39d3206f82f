"""Tasks that were woken together take their steps together; few do not wait for each other."""

import pytest
import trio

from atoll.cohort import SIZE_MIN, join, keep_step


@pytest.mark.parametrize(("size", "expected"), [(SIZE_MIN, "aabb"), (SIZE_MIN - 1, "abab")])
async def test_steps_are_taken_together_even_if_cancelled(size, expected):
    done = []

    async def request():
        join(SIZE_MIN)  # an earlier request of the connection
        join(size)
        for step in "ab":
            done.append(step)
            await keep_step()

    async with trio.open_nursery() as nursery:
        nursery.cancel_scope.cancel()
        for _ in range(2):
            nursery.start_soon(request)
    assert "".join(done) == expected
