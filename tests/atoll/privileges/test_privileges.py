"""What root gives to the cloud's user, and what it refuses to take from that user."""

import os
from pathlib import Path

import pytest

from atoll.compiled import ROOT
from atoll.config import load_config
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.privileges.handover import Handover
from atoll.privileges.paths import check_dedicated
from atoll.privileges.users import User
from atoll.up.flags import save
from atoll.up.request import StartRequest, check_start
from atoll.world import real_world
from atoll.world.ownership import FALLBACK_ID

pytestmark = [pytest.mark.root, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]


def check(folder):
    config = load_config(folder.config_file, flags={"--workers": {"server.workers": 1}})
    request = StartRequest(folder=folder, config=config, flags={}, registry="atoll.registry")
    check_start(request, real_world())


def test_the_settings_stay_roots_and_a_replaced_file_is_refused(tmp_path):
    folder, other = DataFolder(tmp_path), tmp_path / "other.toml"
    (tmp_path / "users.toml").touch()
    other.touch()
    handover = Handover(load_config(other), folder)
    handover.user = User(FALLBACK_ID, FALLBACK_ID)
    handover.transfer()
    save(real_world().disk, folder.config_file, {"server.workers": 2})
    handover.transfer()
    owners = {path.name: path.stat().st_uid for path in tmp_path.iterdir()}
    assert owners == {"atoll.toml": 0, "other.toml": 0, "users.toml": FALLBACK_ID}
    check(folder)

    os.chown(folder.config_file, FALLBACK_ID, FALLBACK_ID)
    with pytest.raises(OperatorError, match="chown root"):
        check(folder)


@pytest.mark.parametrize("folder", ["/", "/etc/ssl", "/root", "/tmp", "/usr", "/var", ROOT])
def test_a_folder_with_the_systems_files_is_not_given_away(folder):
    if Path(folder).stat().st_uid:
        pytest.skip("it is not root's")
    with pytest.raises(PermissionError, match="keeps its owner"):
        check_dedicated(Path(folder))
