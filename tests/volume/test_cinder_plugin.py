"""The API and RBAC tests of cinder-tempest-plugin, on a real cloud.

TEMPEST=test_backups pytest -m long tests/volume/test_cinder_plugin.py    runs some
"""

from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end
from tests.tempest import plugins
from tests.tempest.rig import QUICK_LOGINS, configuration, run

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

PACKAGES = ("cinder_tempest_plugin.api", "cinder_tempest_plugin.rbac")
FEATURES = ("consistency_group", "volume_revert", "manage_snapshot")
UNTIDY = "test_volume_revert_to_snapshot_after_extended_negative"
"""It fails, and its cleanup then races with the revert. So it runs alone, with a short timeout."""


def test_api(tmp_path: Path) -> None:
    programs, cloud = plugins.programs_of("cinder"), RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, *QUICK_LOGINS)
    try:
        settings = configuration(cloud, tmp_path)
        settings["auth"]["tempest_roles"] = ""  # or the readers would be members too
        settings["enforce_scope"] = {"cinder": True}
        settings["volume"] |= {"build_timeout": 90, "manage_snapshot_ref": "source-name,%s"}
        settings["volume-feature-enabled"] = dict.fromkeys(FEATURES, True)
        outcomes = run(
            tmp_path, settings, *PACKAGES, left_out=[UNTIDY], workers=2, programs=programs
        )
        settings["volume"]["build_timeout"] = 15
        (folder := tmp_path / "alone").mkdir()
        alone = run(folder, settings, *PACKAGES, wanted=UNTIDY, programs=programs)
        outcomes += [outcome for outcome in alone if UNTIDY in outcome["test"]]
    finally:
        end(cloud)
    plugins.check(outcomes, Path(__file__).with_name("cinder_plugin.toml"))
    assert cloud.surprises() == []
