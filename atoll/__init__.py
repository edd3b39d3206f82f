"""The ground layer of Atoll: what every other layer uses. It knows nothing about those layers."""

from atoll.compiled import build_kind, choose

__version__ = "0.5.0"
IS_COMPILED = choose()
"""Whether the data path runs as compiled modules (`atoll.compiled`)."""
BUILD_KIND = build_kind(IS_COMPILED)
"""The build that this process loaded; the files may change while it runs."""
