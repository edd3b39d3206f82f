"""Small JSON documents about the cluster, stored beside the rings and replaced atomically."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, cast

from atoll.errors import RefusedError
from storage.model.errors import ObjectMissingError, PreconditionFailedError, UnavailableError
from storage.model.reserved import RINGS, SYSTEM_ACCOUNT
from storage.node.decisions import read_payload
from storage.proxy.engine import Attributes, BytesBody, Engine, if_unchanged
from storage.proxy.payloads.encryption import Upload
from storage.proxy.store import Store
from storage.proxy.system_containers import ensure_container

ATTEMPTS_MAX = 16


@dataclass(frozen=True, slots=True)
class ClusterDocument:
    """The name of a document's object, and the content type that gives its format's version."""

    name: str
    content_type: str
    is_encrypted: bool = False

    async def read(self, engine: Engine) -> tuple[Any, bytes]:
        """Return the content and its write id; None and an empty id if it was never written.

        Raises:
            StoreError: the store does not answer.
            RefusedError: a newer release wrote it.
        """
        for _ in range(ATTEMPTS_MAX):
            container = await engine.container(SYSTEM_ACCOUNT, RINGS)
            record = None if container is None else await engine.object(container, self.name)
            if container is None or record is None:
                return None, b""
            if record.content_type != self.content_type:
                raise RefusedError(
                    f"the {self.name} is {record.content_type!r}; this program is older"
                )
            try:
                return json.loads(await read_payload(engine, container, record)), record.write_id
            except ObjectMissingError:
                continue  # it was replaced in the meantime
        raise self.contended()

    async def write_id(self, engine: Engine) -> bytes:
        """Return only the write id, to tell whether the document has changed."""
        container = await engine.container(SYSTEM_ACCOUNT, RINGS)
        record = None if container is None else await engine.object(container, self.name)
        return b"" if record is None else record.write_id

    async def replace(self, engine: Engine, content: object, write_id: bytes) -> bool:
        """Store new content if the document still has this write id; return whether it had."""
        container = await ensure_container(engine, SYSTEM_ACCOUNT, RINGS)
        data = json.dumps(content).encode()
        upload: Upload = Attributes(self.content_type, {}, {}), BytesBody(data), len(data), None
        if self.is_encrypted:
            upload = cast(Store, engine).encryption.encrypt(container, self.name, *upload)
        attributes, body, size_bytes, _ = upload
        try:
            await engine.put_object(
                container,
                self.name,
                attributes,
                body,
                size_bytes=size_bytes,
                condition=if_unchanged(write_id),
            )
        except PreconditionFailedError:
            return False
        return True

    def contended(self) -> UnavailableError:
        """Return the error for a caller that has used up its attempts."""
        return UnavailableError(f"the {self.name} is being changed by too many others")
