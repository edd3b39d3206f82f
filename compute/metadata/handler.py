"""Answers the guests of a cloud; the network service says from which port a request comes.

Whoever can make a guest fetch addresses must not get at this by that alone: a client may ask for a
token first, and send it with each question (version 2 of EC2's instance metadata service).
"""

from __future__ import annotations

import hmac
import re
from base64 import b64decode, b64encode
from urllib.parse import unquote

import trio
from blake3 import blake3
from pydantic import ValidationError

from atoll.bus import Body, Message
from atoll.failures import ConflictError, Failure, InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM
from atoll.web.errors import problem_of
from compute.facade import Compute
from compute.metadata.documents import Facts, look_up, on_drive, served
from compute.metadata.drive import build_drive
from compute.metadata.first_boot import FirstBoot
from compute.protocol.desired_state import DRIVES
from compute.service import servers
from compute.service.interfaces import server_at
from compute.service.transaction import Transaction

TOKEN_PATH = "/latest/api/token"  # noqa: S105 - where one asks for it
TOKEN_LIFE = "x-aws-ec2-metadata-token-ttl-seconds"  # noqa: S105 - names of headers
TOKEN = "x-aws-ec2-metadata-token"  # noqa: S105
TOKEN_LIFE_S_MAX = 21_600
_OF_USERS = re.compile(r"/(user[-_]data|content/\d+)/*$")
_POSTED = re.compile(r"/openstack/[\w-]+/(password|first_boot)/?")
_PASSWORD = re.compile(rb"[ -~\r\n]{1,1020}")
_JSON, _TEXT, _ANYTHING = "application/json", "text/plain", "application/octet-stream"


async def tell_guest(compute: Compute, message: Message) -> Body:
    """Return what a guest is answered: a status, the kind of the body, and the body in base64."""
    try:
        status, kind, body = await _answer(compute, message.body)
    except Failure as failure:
        status, kind, body = problem_of(failure, "").status, _TEXT, f"{failure}\n".encode()
    return {"status": status, "kind": kind, "body": b64encode(body).decode()}


async def send_drive(compute: Compute, message: Message) -> Body:
    """Return the config drive of a server, for the agent that starts it."""
    files = on_drive(await _facts(compute, str(message.body["server"])))
    return {"image": b64encode(await trio.to_thread.run_sync(build_drive, files)).decode()}


AGENTS = {"compute.metadata": tell_guest, DRIVES: send_drive}


async def _answer(compute: Compute, asked: Body) -> tuple[int, str, bytes]:
    path, headers = unquote(str(asked["target"]).partition("?")[0]), asked["headers"]
    where = str(asked["project"]), str(asked["port"])
    server_id, now_s = await compute.read(SYSTEM, server_at, *where), compute.now_s()
    if path == TOKEN_PATH:
        return _give_token(compute, server_id, asked, now_s)
    if TOKEN in headers and not _is_good(compute, server_id, str(headers[TOKEN]), now_s):
        return 401, _TEXT, b"The token is not good, or no longer.\n"
    if asked["method"] == "POST" and (posted := _POSTED.fullmatch(path)):
        take = _take_password if posted[1] == "password" else _take_first_boot
        await compute.write(SYSTEM, take, server_id, b64decode(asked["body"]))
        return 200, _TEXT, b""
    if asked["method"] not in ("GET", "HEAD"):
        return 405, _TEXT, b"This can only be read.\n"
    found = look_up(served(await _facts(compute, server_id)), path)
    if found is None:
        return 404, _TEXT, b"There is no such document.\n"
    if _OF_USERS.search(path):
        return 200, _ANYTHING, found
    return 200, _JSON if path.endswith(".json") else _TEXT, found


def _take_password(tx: Transaction, server_id: str, posted: bytes) -> None:
    """Keep the password that a guest made up, encrypted with its user's key."""
    if not _PASSWORD.fullmatch(posted):
        raise InvalidError("A password is at most 1020 characters of ASCII.")
    if servers.find(tx, server_id)["password"]:
        raise ConflictError("There is a password already.")
    servers.change(tx, server_id, password=posted.decode())


def _take_first_boot(tx: Transaction, server_id: str, posted: bytes) -> None:
    """Keep how the first boot goes; once it has ended, later boots change nothing."""
    try:
        told = FirstBoot.model_validate_json(posted)
    except ValidationError as error:
        fault = error.errors()[0]
        raise InvalidError(": ".join((*map(str, fault["loc"]), fault["msg"]))) from error
    before = (servers.find(tx, server_id)["first_boot"] or {}).get("state")
    if before in (None, "running") and before != told.state:
        servers.change(tx, server_id, first_boot=told.model_dump())


def _read(tx: Transaction, server_id: str) -> tuple[Json, list[Json], list[Json]]:
    server = servers.find(tx, server_id)
    return server, servers.disks_of(tx, server_id), servers.interfaces_of(tx, server_id)


async def _facts(compute: Compute, server_id: str) -> Facts:
    """Return what a guest is told of its server; raises `NotFoundError`."""
    server, disks, interfaces = await compute.read(SYSTEM, _read, server_id)
    found = await compute.ports([server_id], with_subnets=True)
    ports = {port.id: port for port in found.get(server_id, ())}
    interfaces = [one for one in interfaces if one["id"] in ports]
    devices = [
        *(({"type": "nic", "mac": ports[one["id"]].mac}, one["tag"]) for one in interfaces),
        *(({"type": "disk", "serial": one["volume_id"]}, one["tag"]) for one in disks),
    ]
    return Facts(
        id=server["id"],
        name=server["name"],
        project_id=server["project_id"],
        zone=server["zone"],
        flavor=server["flavor"]["name"],
        image_id=server["image_id"],
        launch_index=server["launch_index"],
        reservation_id=server["reservation_id"],
        metadata=server["metadata"],
        key_name=server["key_name"],
        public_key=server["public_key"],
        host_name=servers.hostname_of(server),
        ports=[ports[one["id"]] for one in interfaces],
        devices=[{**device, "bus": "pci", "tags": [tag]} for device, tag in devices if tag],
        user_data=b64decode(server["user_data"]),
        files={one["path"]: b64decode(one["contents"]) for one in server["personality"] or ()},
        password=server["password"],
        admin_password=server["admin_password"],
    )


def _give_token(
    compute: Compute, server_id: str, asked: Body, now_s: int
) -> tuple[int, str, bytes]:
    if asked["method"] != "PUT":
        return 405, _TEXT, b"Tokens are asked for by PUT.\n"
    if "x-forwarded-for" in asked["headers"]:
        return 403, _TEXT, b"No token is given through a proxy.\n"
    life = str(asked["headers"].get(TOKEN_LIFE, ""))
    if not (
        life.isascii() and life.isdigit() and len(life) < 9 and 1 <= int(life) <= TOKEN_LIFE_S_MAX
    ):
        return 400, _TEXT, f"{TOKEN_LIFE} must be from 1 to {TOKEN_LIFE_S_MAX}.\n".encode()
    return 200, _TEXT, _token(compute, server_id, now_s + int(life)).encode()


def _token(compute: Compute, server_id: str, until_s: int) -> str:
    """Return the token of a server that is good until some time; nothing is kept of it."""
    text = f"{server_id} {until_s}".encode()
    return f"{until_s}-{blake3(text, key=compute.metadata_key).hexdigest()}"


def _is_good(compute: Compute, server_id: str, token: str, now_s: int) -> bool:
    until = token.partition("-")[0]
    if not (until.isascii() and until.isdigit() and len(until) < 12 and now_s < int(until)):
        return False
    return hmac.compare_digest(token.encode(), _token(compute, server_id, int(until)).encode())
