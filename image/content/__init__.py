"""What an image is, by its bytes: nobody's word for it is taken.

A disk image may name other files (a base, a data file, an extent), and a program that opens it
with rights would hand these out. Such an image is refused before anything opens it.
"""

from image.content.disks import HEAD_SIZE_BYTES, examine, examine_file, look_into
from image.content.sample import Content, Sample, UnsafeImageError
from image.content.unpack import is_wrapped, unwrap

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
