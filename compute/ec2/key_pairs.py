"""Key pairs, which belong to users: those that `openstack keypair list` shows."""

from __future__ import annotations

from base64 import b64decode
from typing import Literal

from atoll.failures import ConflictError, NotFoundError
from atoll.listing import ALL
from compute.ec2.account import Account, tag_set, tags_for
from compute.ec2.errors import Ec2Error, wrong_value
from compute.ec2.forms import Asked, Listed, Tagged, Text, Texts
from compute.ec2.ids import KEY_PAIR, Id, missing
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.model import KeyPairRow
from compute.service import key_pairs
from compute.service.public_keys import read_public_keys

KEY_PAIRS = Listing(
    id="keyPairId",
    kind=KEY_PAIR,
    filters=("key-name", "key-pair-id"),
    others={"fingerprint": "keyFingerprint"},
)


async def find_key_pair(account: Account, name: str) -> KeyPairRow:
    """Return a key pair of the caller.

    Raises:
        Refusal: there is none of that name.
    """
    try:
        return await account.read_compute(key_pairs.get, account.user_id, name)
    except NotFoundError as error:
        raise missing(KEY_PAIR, name) from error


def _show(row: KeyPairRow) -> Shown:
    return {
        "keyPairId": Id(KEY_PAIR, row["id"]),
        "keyName": row["name"],
        "keyFingerprint": row["fingerprint"],
    }


class DescribeKeyPairs(Listed):
    """Which key pairs to show."""

    key_name: Texts = ()
    key_pair_id: Texts = ()
    include_public_key: bool = False


async def describe_key_pairs(account: Account, asked: DescribeKeyPairs) -> Answer:
    """Show the caller's key pairs."""
    rows = await account.read_compute(key_pairs.list_keys, account.user_id, ALL)
    if asked.key_name:
        rows = [await find_key_pair(account, name) for name in asked.key_name]
    shown = [
        {
            **_show(row),
            "keyType": "ed25519" if row["public_key"].startswith("ssh-ed25519") else "rsa",
            "createTime": row["created_at"],
            **({"publicKey": row["public_key"]} if asked.include_public_key else {}),
        }
        for row in rows
    ]
    page, _ = await account.select(shown, asked.key_pair_id, asked, KEY_PAIRS)
    return {"keySet": page}


class CreateKeyPair(Tagged):
    """A new key pair."""

    key_name: Text
    key_type: Literal["rsa", "ed25519"] = "rsa"
    key_format: Literal["pem"] = "pem"


async def create_key_pair(account: Account, asked: CreateKeyPair) -> Answer:
    """Create a key pair. Only this answer has the private key."""
    threads = account.ec2.world.threads
    private, public = await threads.run(key_pairs.generate, asked.key_type)
    shown = await _keep(account, asked, asked.key_name, public)
    return {**shown, "keyMaterial": private}


class ImportKeyPair(Tagged):
    """A public key of the caller's own."""

    key_name: Text
    public_key_material: str


async def import_key_pair(account: Account, asked: ImportKeyPair) -> Answer:
    """Keep a public key of the caller's own."""
    try:
        data = b64decode(asked.public_key_material, validate=True)
    except ValueError as error:
        raise Ec2Error("InvalidKey.Format", "The public key must be sent in base64.") from error
    return await _keep(account, asked, asked.key_name, read_public_key(data))


def read_public_key(data: bytes) -> str:
    """Return the only key of a file, as OpenSSH writes it; raises Refusal."""
    try:
        key, *others = read_public_keys(data)
        if others:
            raise ValueError("there must be one key")
    except ValueError as error:
        raise Ec2Error("InvalidKey.Format", f"Key is not in valid format: {error}.") from error
    return key


async def _keep(account: Account, asked: Tagged, name: str, public: str) -> Shown:
    tags = tags_for(KEY_PAIR, asked.tag_specification)
    if not name.strip() or not name.isprintable():
        raise wrong_value(name, "KeyName", "It must be printable.")
    try:
        row = await account.write_compute(key_pairs.create, account.user_id, name, public)
    except ConflictError as error:
        told = f"The keypair '{name}' already exists."
        raise Ec2Error("InvalidKeyPair.Duplicate", told) from error
    await account.tag(KEY_PAIR, [row["id"]], tags)
    return {**_show(row), "tagSet": tag_set(tags)}


class DeleteKeyPair(Asked):
    """Which key pair to delete."""

    key_name: Text = ""
    key_pair_id: Text = ""


async def delete_key_pair(account: Account, asked: DeleteKeyPair) -> Answer:
    """Delete a key pair, if there is one. Instances that have it keep it."""
    if bool(asked.key_name) == bool(asked.key_pair_id):
        raise Ec2Error("MissingParameter", "The request must contain either KeyName or KeyPairId.")
    wanted = asked.key_pair_id and await account.find(KEY_PAIR, asked.key_pair_id)
    for row in await account.read_compute(key_pairs.list_keys, account.user_id, ALL):
        if wanted == row["id"] or asked.key_name == row["name"]:
            await account.write_compute(key_pairs.remove, account.user_id, row["name"])
            return {"return": True, "keyPairId": Id(KEY_PAIR, row["id"])}
    return {"return": True}


ROUTES = (
    reads(describe_key_pairs, DescribeKeyPairs),
    changes(create_key_pair, CreateKeyPair),
    changes(import_key_pair, ImportKeyPair),
    changes(delete_key_pair, DeleteKeyPair),
)
