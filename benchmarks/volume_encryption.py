"""An encrypted volume against a plain one, both with three replicas.

AES takes the same time for each byte, so the fastest loads, large reads, lose the most.
"""

from __future__ import annotations

from functools import partial

from benchmarks.report import Row, compare, ratio_row
from benchmarks.volume import BATCHED, LOADS, SIZE_BYTES, Load, fio, measure, running

RATIO_MIN = 0.8
UNCACHED = Load("1 MiB reads/s, uncached", "read", "1m", 4, RATIO_MIN, False)


def run(quick: bool) -> list[Row]:
    """Measure both in turns; raises as `benchmarks.volume.running`."""
    with running(3) as rig:
        uris = rig.attach("secret", SIZE_BYTES, is_encrypted=True), rig.attach("plain", SIZE_BYTES)
        for uri in uris:
            fio(uri, "--rw=write", "--bs=1m", f"--size={SIZE_BYTES}")
        rows = []
        for load in (
            UNCACHED,
            *(load for load in LOADS if load.is_cached and load.kind != BATCHED),
        ):
            sides = (partial(measure, rig, uri, load) for uri in uris)
            rows.append(
                ratio_row(load.name, compare(3 if quick else 7, *sides), at_least=RATIO_MIN)
            )
        return rows
