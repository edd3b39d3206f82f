"""Builds and runs harnesses with libFuzzer's interface, under ASan and UBSan; see fuzz_main.c."""

import os
import subprocess
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).parent
SOURCES = HERE.parents[1] / "native" / "src"
FLAGS = ("-std=gnu11", "-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")


class Result(NamedTuple):
    runs: int
    edges: int
    inputs: int
    output: list[str]
    """The lines that the harness printed."""


def build(folder, harness, sources, libraries=("ssl", "crypto"), flags=()):
    """Compile a harness of this folder with the given sources; return the program."""
    program = folder / Path(harness).stem
    command = ["gcc", *FLAGS, *flags, "-fsanitize-coverage=trace-pc", f"-I{SOURCES}", "-o", program]
    command += [HERE / "fuzz_main.c", HERE / harness, *sources]
    subprocess.run([*command, *(f"-l{name}" for name in libraries)], check=True)
    return program


def fuzz(program, corpus, *, seed, runs=10**15, seconds=600):
    """Mutate the given inputs until either limit is reached; fail if the harness does.

    If FUZZ_CORPUS names a folder, the inputs that a run finds are kept there for the next one.
    """
    kept = os.environ.get("FUZZ_CORPUS")
    folder = Path(kept).resolve() / program.name if kept else program.with_name(f"corpus-{seed}")
    folder.mkdir(parents=True, exist_ok=True)
    for number, data in enumerate(corpus):
        (folder / f"{number:04d}").write_bytes(data)
    done = subprocess.run(
        [program, folder, str(seed), str(runs), str(seconds)],
        cwd=program.parent,
        capture_output=True,
        text=True,
        timeout=seconds + 120,
    )
    problem = f"seed {seed}; the input is in {program.with_name('crash')}\n{done.stderr}"
    assert (done.returncode, done.stderr) == (0, ""), problem
    summary, *output = done.stdout.splitlines()
    return Result(*map(int, summary.split()), output)
