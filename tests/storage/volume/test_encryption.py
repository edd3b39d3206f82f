"""Encrypted volumes: devices get only ciphertext, and a missing key is an error."""

import random
from array import array
from dataclasses import replace

import pytest
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from atoll.errors import OperatorError
from atoll.features import FixedFeatures
from atoll.world import real_world
from atoll.world.simulated import simulated_world
from native.volume import BLOCK_BYTES, Place
from native.volume_cipher import VolumeCipher
from storage.model.features import VOLUME_ENCRYPTION
from storage.model.master_keys import CONTENT_KEY
from storage.s3.encryption.keyring import CLUSTER_KEY, Keyring
from storage.simulation.volumes.machine import LAYOUT, SECRET
from storage.volume.backups import CONTAINER
from storage.volume.catalog.register import Encryption
from storage.volume.errors import MissingKeyError, VolumeError
from storage.volume.increments.encryption import BackupKey, content_hash
from storage.volume.keys import DataKeys
from storage.volume.model import Origin
from storage.volume.nbd.client import open_export
from tests.storage.volume import test_quick_path
from tests.storage.volume.test_backups import backing_up, client
from tests.storage.volume.volume_rig import SIZE_BYTES, A, B, C, block, nodes


def is_stored(node, number):
    files = (file.written for one in node.fleet.machines for file in one.disk.files.values())
    return any(
        bytes(block(number)[:64]) in data for data in (*files, *node.fleet.segments.values())
    )


def test_the_cipher_is_standard_xts_with_the_position_as_its_tweak():
    key, plain = bytes(range(64)), random.Random(0).randbytes(2 * BLOCK_BYTES)
    cipher = VolumeCipher(key, 3)
    stored = bytearray(cipher.encrypt(Place(3, 5), plain))
    reference = Cipher(algorithms.AES(key), modes.XTS((3 * 8192 + 6).to_bytes(16, "little")))
    assert stored[BLOCK_BYTES:] == reference.encryptor().update(plain[BLOCK_BYTES:])
    stored += plain  # a hole, and a block of a plain segment
    cipher.decrypt(array("Q", [3 << 40 | 5 << 27 | 9, 3 << 40 | 6 << 27, 0, 2 << 40]), stored)
    assert stored == plain * 2


def test_stored_keys_stay_readable():
    world = simulated_world(0)
    keys = DataKeys(world.random, lambda: [SECRET])
    wrapped = (
        '{"v":1,"mode":"AES256","id":"cd072cd8be6f9f62ac4c09c28206e7e3",'
        '"kms_version":1,"key":"Bv1S9iFU20xAn5uLPqhdX6KP1g=="}'
    )
    assert keys.unwrap(wrapped, Encryption("1f", 3, "").purpose, "a") == b"key"
    with pytest.raises(MissingKeyError):
        keys.unwrap(wrapped, Encryption("1f", 4, "").purpose, "a")
    key = BackupKey(keys.wrap(b"key", "volume backup"), "b", keys, world.random)
    stored = bytes.fromhex("62e6e282e5c1657c78c3a9675cc1839eeaef444f209a2e53d42e418120fde46f")
    assert (key.decrypt("name", stored), key.decrypt("other", stored)) == (b"data", b"")
    assert content_hash(b"data", key).hex().startswith("8784dac46d031ee1")


@pytest.mark.parametrize("source", ["image", "plain volume"])
async def test_only_what_it_began_with_is_plain(autojump_clock, source):
    async with nodes(3) as (node, other, _):
        if source == "image":
            node.fleet.images["image"] = bytes(block(101, 3))
            await node.volumes.create(B, SIZE_BYTES, Origin("", "", "image"), is_encrypted=True)
        else:
            await node.write(A, 0, 101, 3)
            await node.volumes.clone(A, None, B, encrypts=True)
            assert is_stored(node, 101)
            with pytest.raises(VolumeError, match="different encryption keys"):
                await node.volumes.revert(B, None, A)
        await node.write(B, 1, 102)
        await node.volumes.snapshot(B, "s")
        await node.write(B, 4, 103, 20)
        await other.volumes.clone(B, "s", C)
        await node.volumes.flatten(B)
        await node.close_all(B)
        assert await other.read(C) == await other.read("b@s") == [101, 102, 101]
        assert await node.read(B) == [101, 102, 101, 0, *[103] * 20]
        assert not is_stored(node, 102)
        assert not is_stored(node, 103)


@pytest.mark.slow
async def test_reused_segment_numbers_are_never_plain_ones(autojump_clock):
    async with nodes(layout=replace(LAYOUT, numbers=40)) as (node,):
        await node.write(A, 0, 101)
        await node.volumes.clone(A, None, B, encrypts=True)
        for number in range(200, 230):
            await node.write(B, 1, number, 20)
            await node.close_all(B)
        assert await node.read(B) == [101, *[229] * 20]
        with pytest.raises(VolumeError, match="export and import"):
            await node.volumes.clone(A, None, C, encrypts=True)


@pytest.mark.parametrize(
    ("secrets", "state"), [([SECRET], "is missing"), ([SECRET] * 2, "has changed")]
)
async def test_without_its_master_key_nothing_is_served_or_changed(autojump_clock, secrets, state):
    async with nodes() as (node,):
        node.machine.secrets = both = [SECRET, bytes(32)]
        await node.volumes.create(B, SIZE_BYTES, is_encrypted=True)
        await node.write(export := await node.attach(B), 0, 101)
        node.machine.secrets = secrets
        await node.restart()
        register = await node.volumes.snapshot(B, "s")  # recovery and cleaning need no key
        await node.close_all(B)
        route, token = node.volumes.route(register.ref), register.attachments[0].token
        for attempt in (
            lambda: node.read(export),
            lambda: node.read("b@s"),
            lambda: node.volumes.attach(B, "reader", is_read_only=True),
            lambda: node.volumes.clone(B, "s", C),
            lambda: route.call("read", token, BLOCK_BYTES, BLOCK_BYTES),  # as other nodes forward
            lambda: route.call("write", token, [(0, BLOCK_BYTES)], data=block(102)),
            lambda: route.call("clear", token, 0, BLOCK_BYTES),
        ):
            with pytest.raises(
                MissingKeyError, match=f"version 2 of the master key, which {state}"
            ):
                await attempt()
        node.machine.secrets = both
        assert await node.read(export) == [101]


async def test_a_rewrapped_key_needs_no_older_master_key(autojump_clock):
    async with nodes() as (node,):
        ref = (await node.volumes.create(B, SIZE_BYTES, is_encrypted=True)).ref
        await node.write(B, 0, 101)
        node.machine.secrets.append(bytes(32))
        rewrap = node.volumes.readers.keys.rewrap
        await node.volumes.catalog.change(ref, lambda now: replace(now, encryption=rewrap(now)))
        node.machine.secrets[0] = b"retired"
        await node.restart()
        assert await node.read(B) == [101]
        node.volumes.features = FixedFeatures([VOLUME_ENCRYPTION])
        with pytest.raises(VolumeError, match="atoll upgrade finish"):
            await node.volumes.create(C, SIZE_BYTES, is_encrypted=True)


def rotate_after_wrapping(monkeypatch, node, secrets):
    """Change the master keys just after a key was wrapped, before it is stored."""
    keys = node.volumes.readers.keys

    def wrap(*arguments):
        wrapped = DataKeys.wrap(keys, *arguments)
        node.machine.secrets = secrets
        return wrapped

    monkeypatch.setattr(keys, "wrap", wrap)


async def test_a_new_volume_never_keeps_a_master_key_that_a_count_missed(
    autojump_clock, monkeypatch
):
    async with nodes() as (node,):
        rotate_after_wrapping(monkeypatch, node, [SECRET, bytes(32)])
        await node.volumes.create(B, SIZE_BYTES, is_encrypted=True)
        node.machine.secrets[0] = b""
        await node.write(B, 0, 101)
        rotate_after_wrapping(monkeypatch, node, [b"", b"", SECRET])
        with pytest.raises(MissingKeyError):
            await node.volumes.create(C, SIZE_BYTES, is_encrypted=True)
        await node.volumes.create(C, SIZE_BYTES, is_encrypted=True)


async def test_a_backup_tells_the_devices_which_master_key_it_needs(monkeypatch):
    async with backing_up(monkeypatch) as (node, backups):
        backups._keys = node.volumes.readers.keys
        rotate_after_wrapping(monkeypatch, node, [b"", bytes(32)])
        async with client(node, await node.attach()) as export:
            await backups.make("b", export, SIZE_BYTES, volume="v", is_encrypted=True)
        assert (await backups.get("b")).key.unwrap()
        engine = await backups._account._engine()
        stored = (await engine.look_up("AUTH_a", CONTAINER, "volumes/b")).record
        fingerprints = Keyring(node.machine.secrets).fingerprints(CLUSTER_KEY, 2)
        assert stored.system[CONTENT_KEY] in fingerprints


async def test_backups_are_encrypted_and_incremental(monkeypatch):
    async with backing_up(monkeypatch) as (node, backups):
        backups._keys = node.volumes.readers.keys
        await node.write(A, 0, 101, 8)
        async with client(node, await node.attach()) as export:
            await backups.make("plain", export, SIZE_BYTES, volume="v")
            await backups.make("first", export, SIZE_BYTES, volume="v", is_encrypted=True)
            await node.write(A, 1, 102)
            new_bytes = await backups.make(
                "next", export, SIZE_BYTES, volume="v", is_encrypted=True
            )
        assert new_bytes < 2 * BLOCK_BYTES
        node.machine.secrets = []
        await backups.remove("plain")
        await backups.remove("first")
        await node.volumes.create(B, SIZE_BYTES)
        async with client(node, await node.attach(B)) as export:
            with pytest.raises(OperatorError, match="master key, which is missing"):
                await backups.restore(await backups.get("next"), export, is_partial=True)
            node.machine.secrets = [SECRET]
            await backups.rehearse("next", export)
        assert await node.read(B) == [101, 102, *[101] * 6]
        stored = b"".join([await backups._get(one.name) for one in await backups._all("")])
        assert not any(bytes(block(number)[:64]) in stored for number in (101, 102))


@pytest.mark.slow
async def test_native_code_and_python_agree(tmp_path):
    expected, network = bytearray(test_quick_path.SIZE_BYTES), real_world().network
    async with test_quick_path.on_real_files(tmp_path) as (node, _):
        await node.volumes.create(B, len(expected), is_encrypted=True)
        uri = f"nbd+unix:///{{}}?socket={tmp_path}/nbd"
        async with open_export(network, uri.format(await node.attach(B))) as export:
            await test_quick_path.work(export, random.Random(0), expected)
        await node.volumes.snapshot(B, "s")
        async with open_export(network, uri.format("b@s")) as export:
            for at in [*range(0, len(expected), BLOCK_BYTES)] * 2:
                assert await export.read(at, BLOCK_BYTES) == expected[at : at + BLOCK_BYTES]
