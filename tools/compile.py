"""Compiles the modules of the data path with mypyc, in place; see `atoll.compiled`."""

import argparse
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from mypyc.build import mypycify
from setuptools import Distribution

sys.path.insert(0, str(Path(__file__).parents[1]))

from atoll.compiled import MODULES, ROOT, STAMP, UNOPTIMIZED, is_current, source_of, stamp
from setup import BuildInParallel

OPTIMIZATION = "1"
"""Takes a third of the time of "3" and makes no slower a program; measured on GETs of 4 KiB."""

UNOPTIMIZED_FLAGS = ["-O0", "-w", "-pipe"]
"""For `make test-full` without tcc: the same C code compiles in half the time."""

TCC_PYTHON_LIMIT = (3, 13)
"""From this version on, Python's headers need atomic operations that tcc lacks."""

CHECKS = ["--follow-imports=silent", "--ignore-missing-imports"]
"""The environment in which the image is built lacks what only other modules need."""

FLAGS = ["-fvisibility=hidden", "-fno-plt", "-freorder-blocks-and-partition"]
"""The functions call each other directly, as nobody else can name them; and what runs only when
something is raised, a quarter of the code, stands apart from the rest."""

COLD = """
struct _object;
void CPy_AddTraceback(const char *, const char *, int, struct _object *) __attribute__((cold));
void CPy_TypeError(const char *, struct _object *) __attribute__((cold));
"""
"""Goes before each file: tells the compiler by which calls it knows a path that raises."""

PRELUDES = (
    '#include "__native_data_path.h"\n#include "__native_internal_data_path.h"\n',
    "#include <Python.h>\n",
)
"""Nearly 400 generated files begin with one of these, so each is precompiled. The first is 2 MB."""


def prelude_of(source: str) -> str:
    """Return the one of `PRELUDES` with which a file begins, or ""."""
    return next(filter(Path(source).read_text().startswith, PRELUDES), "")


class BuildWithPreludes(BuildInParallel):
    """Compiles each prelude once."""

    def job(self, source: str, **options: Any) -> Callable[[], list[str]]:
        """Precompile the file's prelude, unless that is done."""
        prelude = prelude_of(source)
        header = Path(self.build_temp, f"prelude{('', *PRELUDES).index(prelude)}.h")
        if not header.exists():
            as_source = header.with_suffix(".c")  # setuptools refuses to compile a header
            for path in (header, as_source):
                path.write_text(COLD + prelude)
            (made,) = super().job(str(as_source), extra_preargs=["-xc-header"], **options)()
            Path(made).rename(f"{header}.gch")
        return super().job(source, extra_preargs=["-include", str(header)], **options)


class BuildWithTcc(BuildInParallel):
    """Gives the generated files to the Tiny C Compiler, which is ten times as fast as `gcc -O0`."""

    def job(self, source: str, **options: Any) -> Callable[[], list[str]]:
        """Leave mypyc's run-time library to the usual compiler."""
        if not prelude_of(source):
            return super().job(source, **options)
        return partial(self._compile, source, [*options["include_dirs"], *self.include_dirs])

    def _compile(self, source: str, folders: list[str]) -> list[str]:
        includes = (f"-I{folder}" for folder in folders)
        command = ["tcc", "-w", "-DNDEBUG", *includes, "-c", source, "-o", f"{source}.o"]
        subprocess.run(command, check=True)
        return [f"{source}.o"]


def main() -> None:
    """Compile, unless what is there is current and optimized as far as requested."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--unoptimized", action="store_true", help="compile faster, run slower")
    is_optimized = not parser.parse_args().unoptimized
    if is_current() and not (is_optimized and STAMP.read_text().endswith(UNOPTIMIZED)):
        return
    uses_tcc = not is_optimized and shutil.which("tcc") and sys.version_info < TCC_PYTHON_LIMIT
    flags = FLAGS if is_optimized or uses_tcc else FLAGS + UNOPTIMIZED_FLAGS
    made_from = stamp() if is_optimized else stamp() + UNOPTIMIZED
    STAMP.unlink(missing_ok=True)
    os.chdir(ROOT)
    with TemporaryDirectory() as folder:
        extensions = mypycify(
            [*CHECKS, *(str(source_of(module).relative_to(ROOT)) for module in MODULES)],
            opt_level=OPTIMIZATION,
            debug_level="0",
            multi_file=True,
            group_name="atoll.data_path",
            target_dir=folder,
        )
        for extension in extensions:  # mypycify hands all of them the same list
            extension.include_dirs = [*extension.include_dirs, f"{folder}/atoll"]  # its headers
            extension.extra_compile_args = [*extension.extra_compile_args, *flags]
            extension.extra_link_args = ["-Wl,-z,noexecstack"]  # tcc's objects do not say so
        build = BuildWithTcc if uses_tcc else BuildWithPreludes
        command = build(Distribution({"ext_modules": extensions}))
        command.inplace = 1
        command.force = 1  # build/ may hold the same code at the other level of optimization
        command.build_temp = folder
        command.ensure_finalized()
        command.run()
    STAMP.write_text(made_from)


if __name__ == "__main__":
    main()
