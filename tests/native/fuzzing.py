"""Builds and runs harnesses with libFuzzer's interface, under ASan and UBSan.

The short, seeded runs use fuzz_main.c, so they need no second compiler. Long runs use libFuzzer.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

HERE = Path(__file__).parent
SOURCES = HERE.parents[1] / "native" / "src"
FLAGS = ("-std=gnu11", "-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")
SEEDED = ("gcc", "-fsanitize-coverage=trace-pc", HERE / "fuzz_main.c")
LIBFUZZER = ("clang", "-fsanitize=fuzzer")
INPUT_BYTES_MAX = 24 * 1024


class Result(NamedTuple):
    runs: int
    edges: int
    inputs: int
    output: list[str]
    """The lines that the harness printed."""


def build(folder, harness, sources, flags=(), engine=SEEDED):
    """Compile a harness of this folder with the given sources; return the program."""
    if not shutil.which(engine[0]):
        pytest.skip(f"{engine[0]} is not installed; see tools/long/fuzzing.sh")
    program = folder / Path(harness).stem
    command = [*engine, *FLAGS, *flags, f"-I{SOURCES}", "-o", program, HERE / harness, *sources]
    subprocess.run([*command, "-lssl", "-lcrypto"], check=True)
    return program


def fuzz(program, corpus, *, seed, runs):
    """Mutate the given inputs in an order that the seed decides; fail if the harness does."""
    done = _run([program, _write_corpus(program, corpus), str(seed), str(runs)], 600)
    problem = f"seed {seed}; the input is in {program.with_name('crash')}\n{done.stderr}"
    assert (done.returncode, done.stderr) == (0, ""), problem
    summary, *output = done.stdout.splitlines()
    return Result(*map(int, summary.split()), output)


def explore(program, corpus):
    """Run a build with libFuzzer for an hour, or for FUZZ_SECONDS; fail if the harness does.

    The inputs that it finds stay in build/fuzzing, beside a log. The next run continues from them.
    """
    seconds = int(os.environ.get("FUZZ_SECONDS", "3600"))
    kept = HERE.parents[1] / "build" / "fuzzing" / program.name
    kept.mkdir(parents=True, exist_ok=True)
    limits = f"-max_total_time={seconds}", f"-max_len={INPUT_BYTES_MAX}", "-timeout=60"
    folders = f"-artifact_prefix={kept}-", kept, _write_corpus(program, corpus)
    done = _run([program, *limits, *folders], seconds + 600)
    assert done.returncode == 0, done.stderr[-8000:]
    summary = re.search(r"#(\d+)\s+DONE\s+cov: (\d+) .* corp: (\d+)", done.stderr)
    with kept.with_suffix(".log").open("a") as log:
        log.write(f"{seconds} s: {summary[0]}\n")
    return Result(*map(int, summary.groups()), done.stdout.splitlines())


def _write_corpus(program, corpus):
    folder = program.with_name("corpus")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for number, data in enumerate(corpus):
        (folder / f"{number:04d}").write_bytes(data)
    return folder


def _run(command, timeout_s):
    return subprocess.run(
        command,
        cwd=command[0].parent,
        capture_output=True,
        text=True,
        errors="replace",
        timeout=timeout_s,
    )
