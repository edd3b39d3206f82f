"""Compiles the modules of the data path with mypyc, in place; see `atoll.compiled`."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

from mypyc.build import mypycify
from setuptools import Distribution
from setuptools.command.build_ext import build_ext

sys.path.insert(0, str(Path(__file__).parents[1]))

from atoll.compiled import MODULES, ROOT, STAMP, is_current, source_of, stamp

OPTIMIZATION = "1"
"""Takes a third of the time of "3" and makes no slower a program; measured on GETs of 4 KiB."""

CHECKS = ["--follow-imports=silent", "--ignore-missing-imports"]
"""The environment in which pip builds lacks what only other modules need."""

FLAGS = ["-fvisibility=hidden", "-fno-plt", "-freorder-blocks-and-partition"]
"""The functions call each other directly, as nobody else can name them; and what runs only when
something is raised, a quarter of the code, stands apart from the rest."""

COLD = """
struct _object;
void CPy_AddTraceback(const char *, const char *, int, struct _object *) __attribute__((cold));
void CPy_TypeError(const char *, struct _object *) __attribute__((cold));
"""
"""Goes before each file: tells the compiler by which calls it knows a path that raises."""


class BuildOnEveryCore(build_ext):
    """Compiles the files of one extension, of which there are hundreds, on every core."""

    def build_extensions(self) -> None:
        """Build all."""
        compile_some = self.compiler.compile

        def compile_all(sources: list[str], **options: object) -> list[str]:
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                compiled = pool.map(lambda source: compile_some([source], **options), sources)
                return [name for names in compiled for name in names]

        self.compiler.compile = compile_all
        super().build_extensions()


def main() -> None:
    """Compile, unless what is there is current."""
    if is_current():
        return
    made_from = stamp()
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
        cold = Path(folder, "cold.h")
        cold.write_text(COLD)
        for extension in extensions:  # mypycify hands all of them the same list
            extension.include_dirs = [*extension.include_dirs, f"{folder}/atoll"]  # its headers
            extension.extra_compile_args = [
                *extension.extra_compile_args,
                *FLAGS,
                "-include",
                str(cold),
            ]
        command = BuildOnEveryCore(Distribution({"ext_modules": extensions}))
        command.inplace = 1
        command.build_temp = folder
        command.ensure_finalized()
        command.run()
    STAMP.write_text(made_from)


if __name__ == "__main__":
    main()
