"""The XML that `atoll volume attach` prints, in a real libvirt."""

import shutil
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from storage.volume.model import AttachmentInfo
from storage.volume.printing import attach_lines
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask, run
from tests.compute.rigs import PATIENCE_S, LibvirtRig

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

DOMAIN = """<domain type='qemu'><name>guest</name><memory unit='MiB'>32</memory>
<os><type arch='x86_64'>hvm</type></os><devices>{}</devices></domain>"""
BOOT_SECTOR = bytes.fromhex("b80103 bb007c b90200 ba8100 cd13 f4 ebfd").ljust(510) + b"\x55\xaa"
"""Has the BIOS copy it to the second sector of the second disk, and halts."""


def printed(attachment: AttachmentInfo, device: str, order: int) -> str:
    text = "".join(attach_lines("disk", attachment))
    disk = text[text.index("<disk") : text.index("</disk>")].replace("'vdb'", f"'{device}'")
    return f"{disk}<boot order='{order}'/></disk>"  # the BIOS skips other disks


@pytest.mark.parametrize("kind", ["tls", "failover"])
def test_a_guest_boots_from_a_socket_and_writes_through_tls(tmp_path: Path, kind: str) -> None:
    import libvirt

    cloud, boot, etc = RunningCloud(tmp_path / "it's data"), tmp_path / "boot", tmp_path / "etc"
    with ExitStack() as stack:
        stack.callback(cloud.end)
        cloud.start("--workers", "1")
        ask(cloud, lambda it: it.create("disk", 2**24))
        far = ask(
            cloud, lambda it: it.attach("disk", "far", is_remote=True, has_failover=kind != "tls")
        )
        near = ask(cloud, lambda it: it.attach("disk", "near", is_read_only=True))
        boot.write_bytes(BOOT_SECTOR)
        run("nbdcopy", str(boot), far.uri or "")
        shutil.copytree(cloud.storage.volumes / kind / "client", etc / "pki" / "libvirt-nbd")
        run("mount", "-t", "overlay", "-o", f"lowerdir={etc}:/etc", "none", "/etc")
        stack.callback(run, "umount", "--lazy", "/etc")
        stack.enter_context(closing(LibvirtRig(tmp_path, boot)))
        host = stack.enter_context(closing(libvirt.open("qemu:///system")))
        guest = host.createXML(DOMAIN.format(printed(near, "vda", 1) + printed(far, "vdb", 2)))
        stack.callback(guest.destroy)
        wait_for(lambda: guest.blockStats("vdb")[3], PATIENCE_S)
        run("qemu-io", "-r", "-f", "raw", "-c", "read -P 0xaa 1023 1", near.uri or "")
