"""Builds `native._kernels`: run by setup.py on install, or as a script to build in place.

The compiler flags deliberately enable no SIMD instructions. Each SIMD source file enables them for
its own functions, and all other code runs on every CPU of the architecture.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from cffi import FFI

_ROOT = Path(__file__).resolve().parent.parent
_SOURCES = _ROOT / "native" / "src"


COMPILER_FLAGS = ["-O3", "-std=gnu11", "-Wall", "-Wextra", "-fvisibility=hidden"]
LIBRARIES = ["ssl", "crypto"]
"""The system's OpenSSL. No object is shared with Python's `ssl`, which may have its own copy."""
_HEADERS = re.findall('#include "(.+)"', (_SOURCES / "exports.h").read_text("utf-8"))


def _declarations() -> str:
    """Return the public headers in the form that cffi can parse: without preprocessor lines."""
    texts = ((_SOURCES / name).read_text(encoding="utf-8") for name in _HEADERS)
    lines = (line for text in texts for line in text.splitlines())
    return "\n".join(line for line in lines if not line.startswith("#"))


ffibuilder = FFI()
ffibuilder.cdef(_declarations())
ffibuilder.set_source(
    "native._kernels",
    "\n".join(f'#include "{name}"' for name in _HEADERS),
    # setuptools wants paths relative to setup.py.
    sources=sorted(str(path.relative_to(_ROOT)) for path in _SOURCES.rglob("*.c")),
    depends=sorted(str(path.relative_to(_ROOT)) for path in _SOURCES.rglob("*.h")),
    include_dirs=[str(_SOURCES.relative_to(_ROOT))],
    libraries=LIBRARIES,
    extra_compile_args=COMPILER_FLAGS,
)

if __name__ == "__main__":
    os.chdir(_ROOT)
    built = Path(ffibuilder.compile(verbose=True))
    # Use the file name that setup.py uses. If both names existed, Python would load the longer one.
    built.replace(built.with_name("_kernels.abi3.so"))
