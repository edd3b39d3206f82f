"""The progress of a download, from the worker to the control process."""

import trio

from image.jobs.progress import INTERVAL_S, DownloadProgress, ProgressSender


async def test_reports_are_few_and_survive_any_splitting(autojump_clock):
    progress, received, seen = DownloadProgress(), bytearray(), []

    async def sink(data):
        received.extend(data)

    async def report(line):
        for byte in line:
            await progress.take(bytes([byte]))
        seen.append((progress.done_bytes, progress.total_bytes))

    sender = ProgressSender(sink, report)
    sender.set_total(50)
    for number in range(5):
        await trio.sleep(INTERVAL_S if number == 2 else 0)
        await sender.take(bytes(10))
    assert seen == [(10, 50), (30, 50), (50, 50)]
    assert len(received) == 50
