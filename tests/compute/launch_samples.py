"""What `atoll launch` is given in tests: an ISO image, and a catalog on a local web server."""

import hashlib
import json
import shlex
from io import BytesIO

from pycdlib import PyCdlib


def bootable_iso(greeting=b"hello from the CD\n"):
    """Return an ISO image whose boot code writes a greeting to the serial port."""
    code = b"\xba\xf8\x03" + b"".join(b"\xb0%c\xee" % char for char in greeting) + b"\xf4\xeb\xfd"
    iso, image = PyCdlib(), BytesIO()
    iso.new()
    iso.add_fp(BytesIO(code.ljust(2048, b"\0")), 2048, "/BOOT.;1")
    iso.add_eltorito("/BOOT.;1")
    iso.write_fp(image)
    iso.close()
    return image.getvalue()


def write_catalog(path, web, name, disk):
    """Publish a disk on a web server, and write a catalog that has it."""
    sums = web.put("SUMS", f"{hashlib.sha512(disk).hexdigest()}  disk.img\n".encode())
    path.write_text(
        f'["{name}"]\nurl = "{web.put("disk.img", disk)}"\nchecksums = "{sums}"\n'
        'properties = { os_admin_user = "debian" }\n'
    )
    return {
        f"image.{name}": value for name, value in {**web.rules, "catalog_file": str(path)}.items()
    }


def as_flags(settings):
    """Return settings as flags of `atoll up`, quoted for a shell."""
    return shlex.join(f"--set={name}={json.dumps(value)}" for name, value in settings.items())
