"""The small guest image, as a new cloud has it."""

from pathlib import Path

import pytest

from tests.tiers import needs

IMAGE = Path(__file__).parents[2] / "build" / "tiny.qcow2"


@pytest.fixture(scope="session")
@needs("guest")
def tiny_image() -> Path:
    """Return the image that `make test-full` has built, outside of any sandbox."""
    assert IMAGE.exists(), f"make {IMAGE.relative_to(IMAGE.parents[1])}"
    return IMAGE
