"""The settings of the engine."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config import setting
from atoll.config.settings import addresses_error


@dataclass(frozen=True, slots=True)
class EngineSettings:
    """Limits and deadlines of the engine.

    Attributes:
        inline_size_bytes_max: payloads up to this size are kept in the index.
        object_size_bytes_max: maximum size of an object.
        request_deadline_s: maximum time to receive a body.
        write_deadline_s: time limit for a device's answer to a write.
        attempts_max: how many times a write is sent if it meets a newer timestamp or another
            change.
        pieces_bytes_max: memory for all uploads of a process together.
        device_patience_s: the credit of a device for uploads; see `storage.model.stragglers`.
        cache_servers: addresses of memcached.
    """

    inline_size_bytes_max: int = 16 * 1024
    object_size_bytes_max: int = 5 * 1024**3 + 2
    request_deadline_s: float = 3600.0
    write_deadline_s: float = 30.0
    attempts_max: int = 16
    pieces_bytes_max: int = 32 * 1024 * 1024
    device_patience_s: float = 2.0
    cache_servers: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheSettings:
    """A cache of payloads that all nodes share."""

    servers: tuple[str, ...] = setting(
        (),
        "Addresses of memcached servers, each as host:port. An empty list disables the cache.",
        check=addresses_error,
    )
