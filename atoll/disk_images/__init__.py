"""Inspects disk images: detects the format from the data, and never trusts a declared one.

A disk image can refer to other files (a backing file, a data file, an extent), and a privileged
program that opens it would expose them. Such an image is rejected before anything opens it.
"""

from atoll.disk_images.disks import HEAD_SIZE_BYTES, examine, examine_file, look_into
from atoll.disk_images.sample import Content, Sample, UnsafeImageError
from atoll.disk_images.unpack import is_wrapped, unwrap

__all__ = [
    "HEAD_SIZE_BYTES",
    "Content",
    "Sample",
    "UnsafeImageError",
    "examine",
    "examine_file",
    "is_wrapped",
    "look_into",
    "unwrap",
]
