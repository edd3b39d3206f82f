"""Starts a guest as whoever runs this, and prints the user that the guest runs as.

python ordinary_user.py FOLDER
"""

import sys
from pathlib import Path

import trio

from atoll.world import real_world
from compute.driver.qemu import open_qemu
from compute.settings import ComputeSettings
from tests.compute.rigs import CLOUD, guest


async def main(folder: Path) -> None:
    settings = ComputeSettings(accelerator="tcg")
    async with open_qemu(folder, settings, real_world()) as driver:
        one = guest()
        await driver.start(CLOUD, one, {})
        process = Path("/proc") / (folder / one.id / "pid").read_text().strip()
        sys.stdout.write(f"{process.stat().st_uid}\n")
        await driver.forget(one.id)
        assert not await driver.find()


trio.run(main, Path(sys.argv[1]))
