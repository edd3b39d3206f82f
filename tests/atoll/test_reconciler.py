"""Duties run at once, at their interval, and when triggered; a failure is shown and no end."""

import trio

from atoll.reconciler import Duties, Report
from atoll.world import real_world


async def test_duties(nursery: trio.Nursery, autojump_clock: object) -> None:
    runs: list[float] = []
    duties = Duties(real_world())
    nursery.start_soon(duties.run)

    async def mend() -> Report:
        runs.append(trio.current_time())
        if len(runs) == 2:
            raise RuntimeError("a bad day")
        return {"mended": len(runs)}

    began = trio.current_time()
    duties.add("mend", mend, interval_s=60)
    await trio.sleep(1)
    assert duties.status() == {"mend": {"mended": 1, "age_s": 0}}
    await trio.sleep(60)
    assert duties.status()["mend"]["failures"] == 1  # type: ignore[index]
    duties.trigger("mend")
    await trio.sleep(1)
    assert duties.status() == {"mend": {"mended": 3, "age_s": 0}}
    assert [round(at - began) for at in runs] == [0, 60, 61]


async def test_run_all_does_not_count_a_run_that_had_begun(nursery, autojump_clock):
    async def copy():
        seen = len(changes)
        await trio.sleep(5)
        if not seen:
            raise RuntimeError("nothing to copy")
        return {"copied": seen}

    changes, duties = ["first"], Duties(real_world())
    duties.add("copy", copy, interval_s=3600)
    nursery.start_soon(duties.run)
    await trio.sleep(1)
    changes.append("second")
    assert await duties.run_all() == {"copy": {"copied": 2}}
    changes.clear()
    assert await duties.run_all() is None
