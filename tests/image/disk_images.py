"""Disk images as QEMU makes them, and archives of them."""

import io
import random
import subprocess
import tarfile
import tempfile
from functools import cache
from pathlib import Path

DISK = random.Random(1).randbytes(2**17) + bytes(2**21 - 2**17)
DESCRIPTION = """<?xml version="1.0"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="o" xmlns:rasd="r" xmlns:vmw="v">
  <References><File ovf:href="disk.vmdk" ovf:id="file1"/></References>
  <VirtualSystem ovf:id="büro">
    <OperatingSystemSection><Description>Debian 12</Description></OperatingSystemSection>
    <VirtualHardwareSection>
      <Item>
        <rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>2</rasd:VirtualQuantity>
      </Item>
      <Item>
        <rasd:AllocationUnits>byte * 2^30</rasd:AllocationUnits>
        <rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>4</rasd:VirtualQuantity>
      </Item>
      <vmw:Config vmw:key="firmware" vmw:value="efi"/>
    </VirtualHardwareSection>
  </VirtualSystem>
</Envelope>
"""


@cache
def converted(driver: str, *options: str) -> bytes:
    """Return `DISK` in a format of QEMU's."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "disk").write_bytes(DISK)
        words = ["qemu-img", "convert", "-f", "raw", "-O", driver, *options, "disk", "made"]
        subprocess.run(words, cwd=folder, check=True)
        return Path(folder, "made").read_bytes()


def archive(members: dict[str, bytes | str]) -> bytes:
    """Return a tar archive; a member that is text is a link."""
    with tarfile.open(mode="w", fileobj=(file := io.BytesIO())) as tar:
        for name, data in members.items():
            member = tarfile.TarInfo(name)
            if isinstance(data, str):
                member.type, member.linkname, data = tarfile.SYMTYPE, data, b""
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    return file.getvalue()


def ova(description: bytes = DESCRIPTION.encode()) -> bytes:
    disk = converted("vmdk", "-o", "subformat=streamOptimized")
    return archive({"a.ovf": description, "a.mf": b"", "disk.vmdk": disk})
