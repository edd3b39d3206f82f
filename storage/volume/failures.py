"""How background work on volumes treats errors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from atoll.log import get_logger
from storage.volume.errors import ERRORS, FailedError, MissingError

log = get_logger()


@contextmanager
def retried_later(subject: str) -> Iterator[None]:
    """Log and suppress an error, so that it does not delay the work on other subjects."""
    try:
        yield
    except (MissingError, FailedError):
        pass  # another node got there first
    except ERRORS as error:
        log.warning("volume maintenance failed; will retry", of=subject, reason=str(error))
