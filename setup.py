"""Builds the C kernels; everything else about the package stands in pyproject.toml.

Compiling the data path takes minutes, so no installer does it. A package contains the compiled
modules if `tools/compile.py` has left them beside the sources, as it does for `make wheel`.
"""

from setuptools import setup

setup(cffi_modules=["native/build.py:ffibuilder"])
