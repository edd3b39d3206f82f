"""Builds the C kernels; everything else about the package stands in pyproject.toml.

Compiling the data path takes minutes, so no installer does it. A package contains the compiled
modules if `tools/compile.py` has left them beside the sources, as it does for `make wheel`.
"""

import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from setuptools import setup
from setuptools.command.build_ext import build_ext


class BuildInParallel(build_ext):
    """Compiles the files of one extension at once; setuptools would take one after another."""

    def build_extensions(self) -> None:
        """Build all."""
        self._compile_files = self.compiler.compile
        self.compiler.compile = self._compile_in_parallel
        super().build_extensions()

    def job(self, source: str, **options: Any) -> Callable[[], list[str]]:
        """Return a function that compiles one file in any thread, and returns its object files."""
        return partial(self._compile_files, [source], **options)

    def _compile_in_parallel(self, sources: list[str], **options: Any) -> list[str]:
        jobs = [self.job(source, **options) for source in sources]
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            return [name for names in pool.map(lambda job: job(), jobs) for name in names]


if __name__ == "__main__":  # tools/compile.py imports this file
    setup(cffi_modules=["native/build.py:ffibuilder"], cmdclass={"build_ext": BuildInParallel})
