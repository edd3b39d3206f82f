"""Builds the C kernels; everything else about the package stands in pyproject.toml.

Compiling the data path takes minutes, so no installer does it. A package contains the compiled
modules if `tools/compile.py` has left them beside the sources, as it does for `make wheel`.
"""

import os
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from setuptools import setup
from setuptools.command.build_ext import build_ext


class BuildInParallel(build_ext):
    """Uses every core; setuptools would compile the files of one extension one after another."""

    def build_extensions(self) -> None:
        """Build all."""
        compile_some = self.compiler.compile

        def compile_all(sources: list[str], **options: Any) -> list[str]:
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                compiled = pool.map(lambda source: compile_some([source], **options), sources)
                return [name for names in compiled for name in names]

        self.compiler.compile = compile_all
        super().build_extensions()


setup(cffi_modules=["native/build.py:ffibuilder"], cmdclass={"build_ext": BuildInParallel})
