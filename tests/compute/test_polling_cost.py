"""The hosts' share of the 1 % of a core that polling 100 guests may cost."""

import time
from contextlib import closing
from pathlib import Path

import pytest

from compute.agent.polling import sample_guests
from compute.protocol.samples import dump, parse
from metering.settings import MeteringSettings
from tests.compute.rigs import CLOUD, QemuRig, guest, new_id

pytestmark = [pytest.mark.long, pytest.mark.sandbox, pytest.mark.guest]

GUESTS, POLLS = 10, 50
PERCENT_MAX = 0.5
"""`benchmarks/billing.py` allows the rest for storing the samples."""


async def test_polling_is_cheap(tmp_path):
    with closing(QemuRig(tmp_path, Path())) as rig:
        async with rig.open() as driver:
            guests = [guest(rig.new_disk(), ports=(new_id(),)) for _ in range(GUESTS)]
            try:
                for spec in guests:
                    await driver.start(CLOUD, spec, {spec.ports[0]: rig.new_tap()})
                    await driver.resume(spec.id)
                    await driver.pause(spec.id)  # so that QEMU spends time only on the polls
                observed = await driver.find()

                def cpu_s():
                    stats = [
                        path.read_text()
                        for spec in guests
                        for path in rig.process(spec.id).glob("task/*/schedstat")
                    ]
                    return time.process_time() + sum(int(x.split()[0]) for x in stats) / 1e9

                start_s = cpu_s()
                for _ in range(POLLS):
                    sample = parse(dump(await sample_guests(driver, observed, None)))
                    assert [len(load.disks) for load in sample.guests.values()] == [1] * GUESTS
                per_guest_s = (cpu_s() - start_s) / POLLS / GUESTS
            finally:
                for spec in guests:
                    await driver.forget(spec.id)
    percent = 100 * (100 * per_guest_s) / MeteringSettings().guest_interval_s
    assert 0 < percent <= PERCENT_MAX
