"""The name under which `atoll.crypto.sealer` was released."""

from atoll.crypto.sealer import Sealer, UnsealError

__all__ = ["Sealer", "UnsealError"]
