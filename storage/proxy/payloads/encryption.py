"""Decides which new objects the engine encrypts, whichever API, service or duty writes them."""

from __future__ import annotations

from collections.abc import Callable
from typing import NoReturn

from atoll.features import FeatureGate, FeatureUnavailableError
from storage.model.container import ContainerRecord
from storage.model.errors import UnavailableError
from storage.model.features import ADMINISTRATION
from storage.model.object import SEAL
from storage.model.reserved import holds_user_data, is_reserved
from storage.proxy.engine import Attributes, Body

Upload = tuple[Attributes, Body, int | None, str | None]
"""A new object's attributes, body, and announced size and ETag."""
Encrypt = Callable[[ContainerRecord, str, Attributes, Body, int | None, str | None], Upload]
"""Returns the encrypted form of an upload to a container and name."""


def _refuse(*_: object) -> NoReturn:
    raise UnavailableError("this process has no master key")


class StoreEncryption:
    """The engine's own encryption; it knows no format.

    Attributes:
        is_default: the setting `storage.object_encryption`.
    """

    def __init__(self, features: Callable[[], FeatureGate]) -> None:
        self._features = features
        self.is_default = False
        self.encrypt: Encrypt = _refuse

    async def is_needed(self, container: ContainerRecord, attributes: Attributes) -> bool:
        """Return whether the default applies to an object; raises UnavailableError."""
        if SEAL in attributes.system or not holds_user_data(container.account, container.name):
            return False
        if is_reserved(container.account):  # the services of 0.3.0 could not read it
            try:
                await self._features().activate(ADMINISTRATION)
            except FeatureUnavailableError as error:
                raise UnavailableError(f"storage.object_encryption: {error}") from error
        return True
