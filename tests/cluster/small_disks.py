"""A cluster whose devices can run full."""

from contextlib import ExitStack, contextmanager

from tests.cloud.running_cloud import RunningCloud
from tests.cluster.faulty_disk import FaultyDisk
from tests.cluster.running_cluster import RunningNode


@contextmanager
def nodes_on_disks(folder, size_bytes):
    """Run three nodes with TLS, each with a file system of this size as its device."""
    cloud = RunningCloud(folder / "data")
    nodes = [RunningNode(cloud, index) for index in range(3)]
    with ExitStack() as stack:
        for node in nodes:
            disk = FaultyDisk(folder / f"disk-{node.index}", node.storage.device(node.index))
            assert disk.mount(size_bytes)
            stack.callback((folder / f"disk-{node.index}").unlink)
            stack.callback(disk.unmount)
        stack.callback(cloud.end)
        cloud.folder.config_file.write_text("[nodes]\ntls = true\n")
        cloud.start("--nodes", "3", "--devices", "1")
        for node in nodes:
            node.refresh()
        yield nodes
    assert cloud.surprises() == []
