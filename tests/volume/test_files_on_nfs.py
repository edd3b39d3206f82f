"""The contract of drivers, with the disks of `files` on Linux's NFS, which squashes root."""

import sys
from pathlib import Path

import pytest

from tests.cloud.guest_kernel import run_in_guest

SCRIPT = f"""
mkdir -p /var/lib/nfs/v4recovery /run/share /run/nfs
touch /var/lib/nfs/etab /var/lib/nfs/rmtab
mount -t tmpfs share /run/share
mount -t nfsd nfsd /proc/fs/nfsd
exportfs -i -o rw,fsid=0,root_squash,no_subtree_check 127.0.0.1:/run/share
rpc.mountd -N 2 -N 3
rpc.nfsd -N 3 --grace-time 10 --lease-time 10
busybox mount -t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1 127.0.0.1:/ /run/nfs
cd {Path(__file__).parent}
export TMPDIR=/run DISKS=/run/nfs PYTEST_DISABLE_PLUGIN_AUTOLOAD=1
{sys.executable} -m pytest -q --noconftest --assert=plain -p pytest_trio.plugin \
    -p no:cacheprovider test_disk_driver.py -k 'raw or qcow2'
test -d /run/share/disks
"""


@pytest.mark.long
@pytest.mark.sandbox
def test_the_contract_holds(tmp_path: Path) -> None:
    run_in_guest(SCRIPT, tmp_path)
