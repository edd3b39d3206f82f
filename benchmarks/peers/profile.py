"""Where the time of all cores goes during a load, sampled by `perf`."""

from __future__ import annotations

import subprocess
from collections import Counter
from pathlib import Path

from benchmarks.load import program

_HASHES = ("_kernels", "libcrypto", "blake3", "xxhash")
_CLIENTS = ("replay", "aws")
SAMPLES_PER_S = 997


def sampler(file: Path) -> list[str]:
    """Return the words to put before a command, so that the machine is sampled while it runs."""
    options = f"record --quiet --all-cpus --no-buildid -e cpu-clock -F {SAMPLES_PER_S}"
    words = [program("perf", "linux-perf"), *options.split(), "-o", str(file), "--"]
    subprocess.run([*words, "true"], capture_output=True, check=True)  # it may be forbidden
    return words


def busy_s(file: Path) -> Counter[str]:
    """Return CPU seconds: Atoll's in Python (compiled too), kernel and hashes, and the client's."""
    command = [program("perf", "linux-perf"), "script", "-i", file, "-F", "comm,ip,dso"]
    samples = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    kinds = Counter(_kind(line.strip()) for line in samples.splitlines())
    return Counter({kind: count / SAMPLES_PER_S for kind, count in kinds.items() if kind})


def _kind(sample: str) -> str:
    if sample.startswith(_CLIENTS):
        return "client"
    if not sample.startswith(("atoll", "Trio")):  # trio names its threads
        return ""
    if "[kernel" in sample:
        return "kernel"
    return "hashes" if any(name in sample for name in _HASHES) else "Python"
