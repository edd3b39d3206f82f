"""The fixture `atoll_store`, which pytest finds wherever Atoll is installed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from atoll.testing import TemporaryStore, temporary_store


@pytest.fixture(scope="session")
def atoll_store() -> Iterator[TemporaryStore]:
    """A real store with S3, Swift, IAM and STS, which all tests of the session share."""
    with temporary_store() as store:
        yield store
