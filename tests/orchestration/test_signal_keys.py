"""Which secret signs a resource's signal URL."""

from uuid import UUID

from orchestration.service.signal_keys import SignalKeys
from tests.rotation import FIRST, RETIRED, KeyFolder, advance

ID = "11111111-1111-4111-8111-111111111111"


def test_urls_survive_rotations_and_an_old_secret_signs_no_new_one(tmp_path):
    folder = KeyFolder(tmp_path)
    keys, stolen = SignalKeys(folder.secret), SignalKeys(bytes.fromhex(FIRST.token_secret))
    assert keys.bind(ID) == ID
    folder.enter(RETIRED)
    code = keys.code(new_id := str(UUID(keys.bind(ID))))
    assert code != stolen.code(new_id)
    folder.enter(advance(RETIRED, 3))
    assert (keys.code(ID), keys.code(new_id)) == (stolen.code(ID), code)
