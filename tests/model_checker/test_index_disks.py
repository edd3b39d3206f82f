"""Indexes on other disks are compacted under kills, and then lost, while clients work."""

import os
import shutil
from functools import partial

import pytest

from atoll.compiled import INTERPRETED
from tests.model_checker import devices
from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.faults import kill_node, no_fault
from tests.model_checker.model import Unavailable
from tests.model_checker.run import Run

pytestmark = [pytest.mark.long, pytest.mark.process]

TRAPS = ("_copy", "raise_commit_number", "set_flag", "exchange_paths", "finish")
"""Each disk process is killed once after each of these steps of an index's compaction."""
SITECUSTOMIZE = """
import os, signal
from pathlib import Path
from storage.device import index_compaction, index_environment
from storage.writer import index_space, process

serve = process._serve
owners = index_compaction, index_compaction.Compaction, index_environment.Environment

async def serve_with_traps(context, *arguments):
    for owner in owners:
        for name in set({traps}) & vars(owner).keys():
            mark = Path({folder!r}, f"{{name}}.{{context.index}}")
            setattr(owner, name, trapped(getattr(owner, name), mark))
    await serve(context, *arguments)

def trapped(function, mark):
    def call(*arguments):
        result = function(*arguments)
        if mark.parent.exists() and not mark.exists():
            mark.touch()
            os.kill(os.getpid(), signal.SIGKILL)
        return result
    return call

def choose_action(*arguments, **options):
    return index_space.Action.COMPACT if os.urandom(1)[0] % 3 else index_space.Action.PUNCH

process._serve = serve_with_traps
index_space.choose_action, index_space.INTERVAL_S = choose_action, 1
index_compaction.STEP_ENTRIES_MAX = 64
"""


def wait_until_down(cluster, reason):
    def check():
        if reason not in (device := cluster.nodes[1].fleet()["devices"][1])["reason"]:
            raise Unavailable(f"the device is {device}")

    retry(check)


def set_back(home, backup, cluster):
    kill_node(1, cluster)
    packs = set(cluster.nodes[1].storage.device(1).glob("payload/packs/*"))
    shutil.rmtree(home)
    backup.rename(home)
    cluster.start_nodes()
    wait_until_down(cluster, "the index is outdated")
    assert packs
    assert all(pack.exists() for pack in packs)


def back_up(home, backup, cluster):
    kill_node(1, cluster)
    shutil.copytree(home, backup)
    cluster.start_nodes()


def lose(ssd, cluster):
    ssd.rename(ssd.with_name("lost"))
    ssd.mkdir(exist_ok=True)
    wait_until_down(cluster, "its index is missing")


def replace(ssd, cluster):
    node = cluster.nodes[1]
    shutil.rmtree(node.storage.device(1))
    done = node.atoll("device", "replace", "1", "--index-folder", str(ssd), patience_s=DEADLINE_S)
    assert done.returncode == 0, done.stderr


def test_indexes_are_compacted_set_back_and_lost(tmp_path_factory):
    folder = tmp_path_factory.mktemp("ssd")  # short, for its Unix sockets
    traps, backup, ssds = folder / "traps", folder / "backup", [folder / name for name in "abc"]
    for ssd in ssds:
        ssd.mkdir()
    settings = {"supervisor.restart_delay_s_max": 0.5, "device.index_folders": list(map(str, ssds))}
    if not os.geteuid():  # no other user can reach the temporary folder
        settings["supervisor.user"] = "root"
    (folder / "sitecustomize.py").write_text(SITECUSTOMIZE.format(traps=TRAPS, folder=str(traps)))
    with Cluster(folder, is_forked=False) as cluster:
        cluster.start(3, settings, prefix=("env", f"PYTHONPATH={folder}", f"{INTERPRETED}=1"))
        (home,) = ssds[1].iterdir()
        run = Run(cluster, 0, batch=12)

        def faults():
            yield partial(back_up, home, backup)
            traps.mkdir()
            for _ in range(100):
                if len(list(traps.iterdir())) < len(TRAPS) * len(cluster.nodes):
                    yield no_fault
            yield from (partial(set_back, home, backup), partial(replace, ssds[1]))
            yield from (partial(lose, ssds[1]), partial(replace, ssds[1]))

        run.check(faults())
        retry(partial(devices.check_fsck, cluster))
        assert len(list(traps.iterdir())) == len(TRAPS) * len(cluster.nodes)
