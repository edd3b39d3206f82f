"""A restore does not import the services while it has to renew their lease."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys, trio
from unittest.mock import MagicMock
from atoll.control.backups import restore
from atoll.registry import SERVICES

def suspended(site):
    modules = {path.partition(":")[0] for _, path in SERVICES.values()}
    print("missing:", *sorted(modules - sys.modules.keys()))
    sys.exit()

restore._suspended = suspended
site = MagicMock()
site.config.__getitem__.return_value.url = ""
trio.run(restore.restore, site, None, print)
"""


@pytest.mark.long
def test_the_services_are_imported_before_they_are_stopped():
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], text=True, timeout=120)
    assert output == "missing:\n"
