"""Whatever a released version stored opens whole in this one.

Each folder was filled by that version, alone and as four nodes on one machine.
"""

import json

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.released.stored import check


@pytest.mark.slow
def test_all_that_was_stored_is_there(released: RunningCloud) -> None:
    check(released, json.loads((released.folder.root / "facts.json").read_text()))
