"""Compiles the modules of the data path with mypyc, in place; see `atoll.compiled`."""

import argparse
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from mypyc.build import mypycify
from setuptools import Distribution
from setuptools.command.build_ext import build_ext

sys.path.insert(0, str(Path(__file__).parents[1]))

from atoll.compiled import MODULES, ROOT, STAMP, UNOPTIMIZED, is_current, source_of, stamp

OPTIMIZATION = "1"
"""Takes a third of the time of "3" and makes no slower a program; measured on GETs of 4 KiB."""

UNOPTIMIZED_FLAGS = ["-O0", "-w", "-pipe"]
"""For `make test-full`: the same C code compiles in half the time."""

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


class BuildOnEveryCore(build_ext):
    """Compiles the files of one extension, of which there are hundreds, on every core."""

    def build_extensions(self) -> None:
        """Build all."""
        compile_some = self.compiler.compile
        headers: dict[str, Path] = {}

        def header_for(source: str, options: dict[str, Any]) -> Path:
            text = Path(source).read_text()
            prelude = next((one for one in PRELUDES if text.startswith(one)), "")
            if prelude not in headers:
                header = headers[prelude] = Path(self.build_temp, f"prelude{len(headers)}.h")
                as_source = header.with_suffix(".c")  # setuptools refuses to compile a header
                for path in (header, as_source):
                    path.write_text(COLD + prelude)
                (made,) = compile_some([str(as_source)], extra_preargs=["-xc-header"], **options)
                Path(made).rename(f"{header}.gch")
            return headers[prelude]

        def compile_all(sources: list[str], **options: Any) -> list[str]:
            def compile_one(source: str, header: Path) -> list[str]:
                return compile_some([source], extra_preargs=["-include", str(header)], **options)

            included = [header_for(source, options) for source in sources]
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                compiled = pool.map(compile_one, sources, included)
                return [name for names in compiled for name in names]

        self.compiler.compile = compile_all
        super().build_extensions()


def main() -> None:
    """Compile, unless what is there is current and optimized as far as requested."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--unoptimized", action="store_true", help="compile faster, run slower")
    is_optimized = not parser.parse_args().unoptimized
    if is_current() and not (is_optimized and STAMP.read_text().endswith(UNOPTIMIZED)):
        return
    flags = FLAGS if is_optimized else FLAGS + UNOPTIMIZED_FLAGS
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
        command = BuildOnEveryCore(Distribution({"ext_modules": extensions}))
        command.inplace = 1
        command.force = 1  # build/ may hold the same code at the other level of optimization
        command.build_temp = folder
        command.ensure_finalized()
        command.run()
    STAMP.write_text(made_from)


if __name__ == "__main__":
    main()
