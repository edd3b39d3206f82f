"""A cluster that 0.3.0 filled converts to packs while clients work and disk processes die."""

import random
from contextlib import suppress
from functools import partial

import pytest

from atoll.compiled import INTERPRETED
from atoll.world import real_world
from storage.device.pack_index import find_place
from storage.ledger.opened import open_below
from storage.model.trash import read_entry
from storage.writer.leftovers import Leftovers
from tests.cloud.running_cloud import ATOLL
from tests.model_checker import devices, writes
from tests.model_checker.buckets import Bucket
from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.faults import kill_node, no_fault
from tests.model_checker.model import BucketModel, Unavailable
from tests.model_checker.run import Run
from tests.released.test_released_upgrade import IS_BUILT, PROGRAMS

pytestmark = [
    pytest.mark.long,
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(not IS_BUILT, reason="`make test-long` builds the releases"),
]

TRAPS = {
    "file-copied": ("_convert_file", "put_image"),
    "file-deleted": ("_convert_file", "remove"),
    "inline-copied": ("_convert_inline", "pack_inline"),
    "conversion-committed": ("_convert", "transact"),
    "entry-copied": ("_move", "put_image"),
    "compaction-committed": ("_commit", "transact"),
    "pack-deleted": ("_delete", "unlink"),
}
"""Each disk process is killed once at each of these: when the second function returns to the first.

A kill from outside would hardly ever hit a step that takes a millisecond."""
SITECUSTOMIZE = """
import os, signal, sys
from pathlib import Path
from atoll.world.real import RealDisk
from storage.device.payload import PayloadFolder
from storage.device.transaction import Transaction
from storage.writer import process
from storage.writer.writer import Writer

armed, serve = {{}}, process._serve

async def serve_with_traps(context, *arguments):
    for trap, (caller, callee) in {traps}.items():
        mark = Path({folder!r}, f"{{trap}}.{{context.index}}")
        if not mark.exists():
            armed.setdefault(callee, {{}})[caller] = mark
    for owner in (RealDisk, PayloadFolder, Transaction, Writer):
        for callee in armed.keys() & vars(owner).keys():
            setattr(owner, callee, trapped(getattr(owner, callee), armed[callee]))
    await serve(context, *arguments)

def trapped(function, marks):
    def call(*arguments, **options):
        result = function(*arguments, **options)
        if mark := marks.get(sys._getframe(1).f_code.co_name):
            mark.touch()
            os.kill(os.getpid(), signal.SIGKILL)
        return result
    return call

process._serve = serve_with_traps
"""


def fill(cluster, run, seed):
    """Add buckets that are never transitioned, and write to all in ways that 0.3.0 got right."""
    for policy in ("hot", "coded"):
        model = BucketModel("", {f"old/{number}": () for number in range(80)})
        chance = random.Random(f"{seed} {policy}")
        bucket = Bucket(f"aged-{policy}", set(), cluster.client(), chance, model)
        bucket.client.swift("PUT", bucket.name, headers={"x-storage-policy": policy})
        run.buckets.append(bucket)
    for bucket in run.buckets:
        for key in list(bucket.model.histories):
            bucket.random.choice((writes.put, writes.swift_put))(bucket, key)


def upgrade(cluster):
    for node in cluster.nodes:
        node.is_up = False
        assert node.stop() == 0
        node.program = ATOLL
        cluster.start_nodes()
    assert cluster.site.atoll("keeper", "resume").returncode == 0


def finish(cluster):
    def attempt():
        result = cluster.nodes[0].atoll("upgrade", "finish", patience_s=DEADLINE_S)
        if result.returncode:
            raise Unavailable(result.stderr)

    assert not list(cluster.site.folder.root.rglob("payload/packs/*"))
    retry(attempt)


def payload_files(cluster):
    """Return the path and modification time of each file."""
    files = set()
    for path in cluster.site.folder.root.rglob("payload/??/*"):
        with suppress(FileNotFoundError):
            files.add((path, path.stat().st_mtime_ns))
    return files


def is_trashed_fragment(device, name):
    """Return whether the trash holds this file as an unpacked fragment.

    An orphaned file reaches the trash too, but its entry describes no fragment.
    """
    with device.index.snapshot() as snapshot:
        entry = read_entry(snapshot, name)
        return entry and entry.fragment and find_place(snapshot, name) is None


def check_old_files(cluster, old_files):
    """An old file stays only if its fragment went to the trash before its conversion.

    A repair that races a transition can create an old path again, but no record names it.
    """
    world, unchanged = real_world(), old_files & payload_files(cluster)
    with open_below(world, cluster.site.folder.root) as opened:
        assert not opened.reasons
        for path, modified_ns in old_files:
            (device,) = (one for one in opened.devices if path.is_relative_to(one.payloads.root))
            name = bytes.fromhex(path.name)
            if path.exists() and not is_trashed_fragment(device, name):
                is_orphan = Leftovers(device.index, device.payloads, world, 0)._is_orphan(name)
                is_new_orphan = is_orphan and (path, modified_ns) not in unchanged
                assert is_new_orphan or not path.exists(), path  # the cluster still runs
        for device in opened.devices:
            assert not list(device.payloads.quarantine.glob("*"))


@pytest.mark.parametrize("seed", range(3))
def test_a_cluster_of_the_previous_release_converts_under_kills(tmp_path_factory, seed):
    folder = tmp_path_factory.mktemp("old")  # short, for its Unix sockets
    (traps := folder / "traps").mkdir()
    with Cluster(folder, is_forked=False) as cluster:
        cluster.start(3, {"supervisor.restart_delay_s_max": 0.5}, program=PROGRAMS["0.3.0"])
        assert cluster.site.atoll("keeper", "pause", "messenger", "lifecycle").returncode == 0
        run = Run(cluster, seed, batch=12)
        fill(cluster, run, seed)
        old_files = payload_files(cluster)
        assert len(old_files) > 100

        (folder / "sitecustomize.py").write_text(
            SITECUSTOMIZE.format(traps=TRAPS, folder=str(traps))
        )
        for node in cluster.nodes:
            node.prefix = "env", f"PYTHONPATH={folder}", f"{INTERPRETED}=1"
        upgrade(cluster)
        assert len(old_files & payload_files(cluster)) > 50

        def faults():
            yield from (no_fault, finish, partial(kill_node, seed % 3), Cluster.start_nodes)
            for _ in range(40):
                if len(list(traps.iterdir())) < len(TRAPS) * len(cluster.nodes):
                    yield no_fault

        run.check(faults())
        devices.check(cluster)
        kills = {f"{trap}.{device}" for trap in TRAPS for device in range(len(cluster.nodes))}
        assert {path.name for path in traps.iterdir()} == kills
        check_old_files(cluster, old_files)
