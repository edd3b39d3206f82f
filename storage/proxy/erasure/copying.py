"""Copies one fragment from a device of this node to another device.

Unlike a rebuild, this needs neither the write's record nor any other fragment.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import ExitStack

from storage.device.payload import PayloadDamagedError
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.fragments import Fragment
from storage.model.mutation import MarkFragmentDamaged
from storage.proxy.payloads.copying import PIECE_BLOCKS
from storage.replica.fragment_upload import publish_fragment
from storage.replica.interface import Replica, UploadMode
from storage.replica.local import LocalReplica


async def copy_fragment(
    fragment: Fragment,
    source: LocalReplica,
    target: Replica,
    spend: Callable[[int], Awaitable[None]],
    deadline_s: float,
) -> bool:
    """Copy a fragment; return false if it is damaged or gone at the source.

    The copy has the same description, so it is identical to a file that a rebuild or the writer
    stores on the target at the same time. Raises the errors of `publish_fragment`.

    On cancel: it was copied, or not.

    Args:
        spend: is called with the size of each piece; it may wait.
        deadline_s: for each device's index.
    """
    block, blocks = 0, -(-fragment.layout.archive_bytes // BLOCK_SIZE_BYTES)
    try:
        with ExitStack() as stack:
            stored = await source.open_fragment(fragment.prefix, fragment.write_id, fragment.number)
            stack.callback(stored.close)
            upload = await target.create_payload(fragment.file_name, UploadMode.UNCACHED)
            stack.callback(upload.abandon)
            for block in range(0, blocks, PIECE_BLOCKS):
                piece = await stored.read_blocks(block, PIECE_BLOCKS)
                await upload.write(piece)
                await spend(len(piece))
            await publish_fragment(target, upload, fragment, stored.describe(), deadline_s)
    except PayloadDamagedError:
        identity = fragment.policy, fragment.name_hash, fragment.write_id, fragment.number
        await source.commit([MarkFragmentDamaged(*identity, block)], deadline_s)
        return False
    except (FileNotFoundError, FileExistsError):  # another keeper was faster
        return False
    return True
