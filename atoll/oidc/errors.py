"""The errors of OpenID Connect. Their messages contain no token and no secret."""

from __future__ import annotations

from atoll.failures import UnauthenticatedError, UnavailableError


class InvalidIdTokenError(UnauthenticatedError):
    """A token is malformed, is not signed by its provider, or is meant for another audience."""


class ExpiredIdTokenError(InvalidIdTokenError):
    """A token has a valid signature, but has expired."""


class ProviderUnavailableError(UnavailableError):
    """A provider gave no usable response. It, the network or the configuration is at fault."""
