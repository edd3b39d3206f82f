"""The released path of `compute.driver.streams`; this module only forwards."""

from compute.driver.streams import (
    CONNECTIONS_MAX,
    FRAME_SIZE_BYTES_MAX,
    PIECE_SIZE_BYTES,
    Buffered,
    SocketEnd,
    log,
    pour,
    serve_streams,
    splice,
)

__all__ = [
    "CONNECTIONS_MAX",
    "FRAME_SIZE_BYTES_MAX",
    "PIECE_SIZE_BYTES",
    "Buffered",
    "SocketEnd",
    "log",
    "pour",
    "serve_streams",
    "splice",
]
