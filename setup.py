"""Builds the machine code; everything else about the package stands in pyproject.toml."""

import os
import subprocess
import sys

from setuptools import setup
from setuptools.command.build import build


class BuildWithDataPath(build):
    """Compiles the data path first, so that a wheel has it. Editable installs do not come here."""

    def run(self) -> None:
        """Build."""
        if not os.environ.get("ATOLL_INTERPRETED"):
            subprocess.run([sys.executable, "tools/compile.py"], check=True)
        super().run()


setup(cffi_modules=["native/build.py:ffibuilder"], cmdclass={"build": BuildWithDataPath})
