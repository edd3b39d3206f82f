"""The metadata API, which is the same for volumes, snapshots and backups."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from hashlib import sha256
from typing import Any

from sqlalchemy import Table
from starlette.responses import JSONResponse, Response

from atoll.failures import InvalidError
from atoll.web import Call, HttpError, ResponseBody, Route
from volume import model
from volume.api.bodies import Closed, Metadata, MetadataBody, merged
from volume.api.calls import body_of, operation, transaction
from volume.errors import NotFoundError
from volume.facade import Volumes
from volume.model import SizedRow
from volume.service import backups, snapshots, volumes
from volume.service.transaction import Transaction


class MetaBody(Closed):
    """One metadata item."""

    meta: Metadata


@dataclass(frozen=True, slots=True)
class _Metadata:
    name: str
    table: Table
    get: Callable[[Transaction, str], SizedRow]

    def show(self, tx: Transaction, call: Call[None]) -> Response:
        """Show the metadata."""
        metadata = self._read(tx, call)
        return JSONResponse({"metadata": metadata}, headers=call.since(15, etag=_etag(metadata)))

    def add(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Add to the metadata."""
        return self._write(tx, call, merged(self._read(tx, call), body_of(call)))

    def replace(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Replace the metadata."""
        return self._write(tx, call, body_of(call))

    def show_one(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """Show a metadata item."""
        return {"meta": {call.path["key"]: _take(self._read(tx, call), call.path["key"])}}

    def set_one(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Set a metadata item."""
        if list(body_of(call)) != [call.path["key"]]:
            raise InvalidError("Request body and URI mismatch.")
        self.add(tx, call)
        return {"meta": body_of(call)}

    def delete_one(self, tx: Transaction, call: Call[None]) -> Response:
        """Delete a metadata item."""
        _take(metadata := self._read(tx, call), call.path["key"])
        self._write(tx, call, metadata)
        return Response()

    def routes(self) -> Iterator[Route[Volumes, Any]]:
        reading, changing = f"get_{self.name}", f"update_{self.name}"
        path = f"{self.name}s/{{{self.name}_id}}/metadata"
        yield operation(f"GET {path}", transaction(self.show), reading)
        yield operation(f"POST {path}", transaction(self.add), changing, MetadataBody)
        yield operation(f"PUT {path}", transaction(self.replace), changing, MetadataBody)
        yield operation(f"GET {path}/{{key}}", transaction(self.show_one), reading)
        yield operation(f"PUT {path}/{{key}}", transaction(self.set_one), changing, MetaBody)
        yield operation(f"DELETE {path}/{{key}}", transaction(self.delete_one), changing)

    def _read(self, tx: Transaction, call: Call[Any]) -> dict[str, str]:
        return dict(self.get(tx, call.path[f"{self.name}_id"])["metadata"])

    def _write(self, tx: Transaction, call: Call[Any], metadata: dict[str, str]) -> ResponseBody:
        expected = {one.strip(' "') for one in call.request.headers.get("if-match", "*").split(",")}
        if not expected & {"*", _etag(self._read(tx, call))}:
            raise HttpError(412, "The metadata has changed since it was read.")
        tx.change(self.table, call.path[f"{self.name}_id"], metadata=metadata)
        return {"metadata": metadata}


def _etag(metadata: Mapping[str, str]) -> str:
    return sha256(json.dumps(metadata, sort_keys=True).encode()).hexdigest()


def _take(metadata: dict[str, str], key: str) -> str:
    if key not in metadata:
        raise NotFoundError("Metadata item", key)
    return metadata.pop(key)


ROUTES = (
    *_Metadata("volume", model.volumes, volumes.get).routes(),
    *_Metadata("snapshot", model.snapshots, snapshots.get).routes(),
    *_Metadata("backup", model.backups, backups.get).routes(),
)
