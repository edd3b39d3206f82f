"""The key pairs API. Key pairs belong to users, not to projects."""

from __future__ import annotations

from typing import Annotated, Any, Literal
from uuid import UUID

import trio
from pydantic import Field
from starlette.responses import Response

from atoll.failures import ForbiddenError, InvalidError
from atoll.json_types import Json
from atoll.listing import ALL
from atoll.web import Call, ResponseBody, Versions, caller_of, enclosed, next_links
from compute.api.bodies import Body, Name
from compute.api.calls import (
    NovaListing,
    format_time,
    page_of,
    parse_ms,
    payload,
    respond,
    route,
    with_quotas,
)
from compute.facade import Compute
from compute.model.rows import KeyPairRow
from compute.service import key_pairs
from compute.service.certificates import Authority


class NewKeyPair(Body):
    """A new key pair. Up to microversion 2.91, a key is generated if `public_key` is omitted."""

    name: Annotated[Name, Field(pattern=r"^[\w .@-]+$")]
    public_key: Annotated[str, Field(min_length=1, max_length=16_384)] | None = None
    type: Annotated[Literal["ssh", "x509"], Versions(2)] = "ssh"
    user_id: Annotated[str, Field(pattern=r"^[ -~]{1,64}$"), Versions(10)] = ""


def _owner(call: Call[Any], named: str = "") -> str:
    """Return the user whose key pairs the request is about. Administrators may name any user."""
    caller = caller_of(call)
    user_id = named or call.query.get("user_id") or caller.user_id
    if user_id != caller.user_id and not caller.is_admin:
        raise ForbiddenError("Only administrators can access other users' key pairs.")
    return user_id


def _show(call: Call[Any], row: KeyPairRow, **more: str) -> Json:
    view = {"name": row["name"], "public_key": row["public_key"]}
    return view | {"fingerprint": row["fingerprint"], **more} | call.since(2, type=row["kind"])


async def list_key_pairs(compute: Compute, call: Call[None]) -> ResponseBody:
    """List key pairs."""
    every = await compute.read(caller_of(call), key_pairs.list_keys, _owner(call), ALL)
    rows = page_of(call, sorted(every, key=lambda row: str(row["name"])), "name")
    more = call.since(35, **next_links(call, "keypairs", rows, "name"))
    return {"keypairs": [{"keypair": _show(call, row)} for row in rows], **more}


async def create_key_pair(compute: Compute, call: Call[Any]) -> Response:
    """Generate a key pair, or import a public key or certificate."""
    caller, body = await with_quotas(compute, caller_of(call)), payload(call)
    user_id, private, public = _owner(call, body.user_id), "", body.public_key
    if public is None and call.at_least(92):
        raise InvalidError("Invalid input for keypair: 'public_key' is a required property")
    if public is None and body.type == "x509":
        authority = Authority(compute.cloud, compute.authority_key)
        private, public = await trio.to_thread.run_sync(authority.issue, user_id, compute.now_s())
    elif public is None:
        private, public = await trio.to_thread.run_sync(key_pairs.generate)
    row = await compute.write(caller, key_pairs.create, user_id, body.name, public, body.type)
    view = _show(call, row, user_id=row["user_id"]) | ({"private_key": private} if private else {})
    return respond({"keypair": view}, 201 if call.at_least(2) else 200)


async def get_key_pair(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a key pair."""
    row = await compute.read(
        caller_of(call), key_pairs.get, _owner(call), call.path["keypair_name"]
    )
    times = {
        "created_at": format_time(parse_ms(row["created_at"])),
        "deleted_at": None,
        "updated_at": None,
    }
    number = UUID(row["id"]).int % 2**31
    return {
        "keypair": {
            **_show(call, row, user_id=row["user_id"]),
            **times,
            "deleted": False,
            "id": number,
        }
    }


async def delete_key_pair(compute: Compute, call: Call[None]) -> Response:
    """Delete a key pair."""
    await compute.write(caller_of(call), key_pairs.remove, _owner(call), call.path["keypair_name"])
    return respond(None, 204 if call.at_least(2) else 202)


async def get_authority(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the certificate of the authority that signs x509 key pairs."""
    call.allow()
    data = Authority(compute.cloud, compute.authority_key).certificate()
    return {"certificate": {"data": data, "private_key": None}}


async def get_bundle_certificate(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the certificate with which to encrypt EC2 image bundles."""
    call.allow()
    key = (await compute.bundle_key.get()).public_key()
    data = Authority(compute.cloud, compute.authority_key).certify_for_bundles(key)
    return {"certificate": {"data": data, "private_key": None}}


_ALL, _ONE, _NEW = "os-keypairs", "os-keypairs/{keypair_name}", enclosed("keypair", NewKeyPair)
ROUTES = (
    route("GET", _ALL, list_key_pairs, "list_key_pairs", listing=NovaListing(also=("user_id",))),
    route("POST", _ALL, create_key_pair, "create_key_pair", 201, body=_NEW),
    route("GET", _ONE, get_key_pair, "get_key_pair"),
    route("DELETE", _ONE, delete_key_pair, "delete_key_pair", 204),
    route("GET", "os-certificates/root", get_authority, "get_certificate"),
    route("GET", "os-certificates/bundles", get_bundle_certificate, "get_certificate"),
)
