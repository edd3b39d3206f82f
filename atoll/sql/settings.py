"""The released path of the settings. They live where reading them imports no SQLAlchemy."""

from atoll.config.database import DatabaseSettings

__all__ = ["DatabaseSettings"]
