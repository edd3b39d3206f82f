"""Builds config drives: CD images with the metadata, which cloud-init finds by their label."""

from __future__ import annotations

from collections.abc import Mapping
from io import BytesIO
from pathlib import PurePosixPath

LABEL = "config-2"


def build_drive(files: Mapping[str, bytes]) -> bytes:
    """Return an ISO 9660 image of the given files, with Rock Ridge and Joliet names."""
    from pycdlib.pycdlib import PyCdlib  # imported late: few processes need it

    iso = PyCdlib()
    iso.new(interchange_level=4, joliet=3, rock_ridge="1.09", vol_ident=LABEL)
    contents = {PurePosixPath("/", name): content for name, content in files.items()}
    for folder in sorted({folder for path in contents for folder in path.parents if folder.name}):
        iso.add_directory(str(folder), rr_name=folder.name, joliet_path=str(folder))
    for path, content in contents.items():
        iso.add_fp(BytesIO(content), len(content), str(path), path.name, joliet_path=str(path))
    image = BytesIO()
    iso.write_fp(image)
    iso.close()
    return image.getvalue()
