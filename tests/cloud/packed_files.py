"""Prints the names of the payload files that a device holds in packs; not of inline payloads.

It is a program because a process can open an index only once.
"""

import sys
from contextlib import closing
from pathlib import Path

from atoll.world import real_world
from storage.device.folder import DeviceFolder
from storage.device.pack_index import walk_entries, walk_packs
from storage.model.checksum import unpack_body
from storage.model.index import walk
from storage.model.object import TABLE, Where
from storage.model.versions import decode_entry

if __name__ == "__main__":
    folder = DeviceFolder(real_world().disk, Path(sys.argv[1]))
    with closing(folder.open_index(folder.read())) as index, index.snapshot() as view:
        names = {name for pack, _ in walk_packs(view) for name, _ in walk_entries(view, pack)}
        for key, body in walk(view, TABLE, b"", b""):
            record = decode_entry(key, unpack_body(body))
            if record is not None and record.location.where == Where.INLINE:
                names.discard(record.payload_id)
    sys.stdout.write(" ".join(name.hex() for name in names))
