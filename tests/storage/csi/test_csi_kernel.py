"""The driver on the kernel's NBD client, in an emulated guest. The store runs outside of it."""

import shutil
import sys

import pytest

from tests.cloud.guest_kernel import run_in_guest
from tests.cloud.volume_commands import run
from tests.storage.csi import kernel_scenarios
from tests.storage.csi.driver import ROOT, running_store
from tests.storage.csi.kernel_scenarios import CACHED, DIRECT, OTHER, OVERWRITTEN, SMALL
from tests.storage.csi.test_csi_data_path import exported

pytestmark = [pytest.mark.long, pytest.mark.sandbox]
ADDRESS = "192.0.2.1"


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    run("ip", "address", "add", ADDRESS, "dev", "lo")
    setting = f"storage.volume_host={ADDRESS}"
    with running_store(tmp_path_factory.mktemp("csi"), "--set", setting) as cloud:
        yield cloud


def run_scenario(name, store, folder):
    shutil.copy(store.folder.root.parent / "token", folder)
    # The guest cannot cache bytecode, and would compile it slowly for each process.
    run(sys.executable, "-m", "compileall", "-q", f"{ROOT}/atoll", f"{ROOT}/storage")
    script = f"""
        ip route add {ADDRESS} via 10.0.2.2
        cd {ROOT}
        export TMPDIR=/run GRPC_ENABLE_FORK_SUPPORT=0
        {sys.executable} -m {kernel_scenarios.__name__} {name} {store.port}
    """
    run_in_guest(script, folder, "-m", "2048")


def test_every_block_is_stored_while_the_connector_is_killed(store, tmp_path):
    run_scenario("restarts", store, tmp_path)
    OVERWRITTEN.check(exported(store, "raw", tmp_path))
    DIRECT.check(tmp_path / "read")
    run("xfs_repair", "-nf", str(exported(store, "xfs", tmp_path)))
    run("e2fsck", "-fn", image := str(exported(store, "ext4", tmp_path)))
    for name, blocks in (("direct", DIRECT), ("cached", CACHED)):
        run("debugfs", "-R", f"dump {name} {tmp_path / name}", image)
        blocks.check(tmp_path / name)


def test_no_volume_gets_the_requests_of_another_device(store, tmp_path):
    run_scenario("device_numbers", store, tmp_path)
    for name, blocks in (("fenced", SMALL), ("removed", SMALL), ("open", SMALL), ("heir", OTHER)):
        blocks.check(exported(store, name, tmp_path))


def test_a_volume_moves_from_the_fallback_to_the_kernel(store, tmp_path):
    run_scenario("from_fallback", store, tmp_path)
