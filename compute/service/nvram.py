"""Keeps servers' UEFI variables and TPM state in the database, so that they outlive a host.

An agent sends each part when it changes, and fetches all before it starts a guest. Parts travel
compressed, in base64. They are stored sealed, because a TPM's state contains its keys.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping

from atoll.bus import Body, Message
from atoll.crypto.sealer import UnsealError
from atoll.failures import InvalidError, UnavailableError
from atoll.sql.transaction import SYSTEM
from compute import model
from compute.facade import Compute
from compute.protocol.hardware import NVRAM_SIZE_BYTES_MAX, TPM, UEFI
from compute.service import servers
from compute.service.transaction import Transaction

_NVRAM = model.nvram


async def handle_request(compute: Compute, message: Message) -> Body:
    """Store the parts in an agent's request or, if it has none, return those of the server."""
    sealer = compute.nvram_sealer
    match message.body:
        case {"server": str(id_), "host": str(host), "parts": dict(parts)}:
            sealed = {
                part: sealer.seal(_decode(part, text), _subject(id_, part))
                for part, text in parts.items()
            }
            await compute.write(SYSTEM, _store, id_, host, sealed)
            return {}
        case {"server": str(id_)}:
            rows = await compute.read(SYSTEM, lambda tx: tx.where(_NVRAM, server_id=id_))
            try:
                opened = {
                    row["part"]: sealer.open(row["sealed"], _subject(id_, row["part"]))
                    for row in rows
                }
            except UnsealError as error:
                raise UnavailableError("its stored NVRAM is damaged") from error
            return {"parts": {part: b64encode(data).decode() for part, data in opened.items()}}
    raise InvalidError("Invalid NVRAM request.")


def delete(tx: Transaction, server_id: str, *parts: str) -> None:
    """Delete some parts of a server's NVRAM; by default all."""
    tx.delete(_NVRAM, _NVRAM.c.server_id == server_id, _NVRAM.c.part.in_(parts or (UEFI, TPM)))


def _store(tx: Transaction, server_id: str, host: str, sealed: Mapping[str, bytes]) -> None:
    """Store parts, unless the server has left the host that sends them."""
    server = tx.find(servers.SERVERS, server_id)
    if server is None or server["host"] != host:
        return
    for part, data in sealed.items():
        delete(tx, server_id, part)
        tx.insert(_NVRAM, server_id=server_id, part=part, sealed=data)


def _decode(part: str, text: str) -> bytes:
    if part not in (UEFI, TPM) or len(text) > 2 * NVRAM_SIZE_BYTES_MAX:
        raise InvalidError(f"The NVRAM part {part!r} is unknown or too large.")
    return b64decode(text)


def _subject(server_id: str, part: str) -> bytes:
    return f"{part} of {server_id}, zlib, version 1".encode()
