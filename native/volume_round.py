"""Runs the fast paths of several volumes in parallel; see native/src/volume/round.h."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.dispatch import LEVEL
from native.volume_serve import Front


def run_round(fronts: Sequence[Front], threads: int, budget_us: int, interrupt: int) -> list[int]:
    """Do `Front.run` for fronts of different volumes; return the bytes that each one served."""
    pointers, count = [front.prepared() for front in fronts], len(fronts)
    invariant(len({pointer.map for pointer in pointers}) == count, "threads share no map")
    served: Any = ffi.new("uint64_t[]", count)
    lib.volume_round(LEVEL, pointers, served, count, threads, budget_us, interrupt)
    return list(served)
