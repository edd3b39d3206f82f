"""The released path of `identity.facade`; this module only forwards."""

from identity.facade import CATCH_UP_INTERVAL_S, Identity, open_identity
from identity.service.authenticator import HASHES_AT_ONCE_MAX, P, T

__all__ = ["CATCH_UP_INTERVAL_S", "HASHES_AT_ONCE_MAX", "Identity", "P", "T", "open_identity"]
