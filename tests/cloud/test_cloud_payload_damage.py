"""Damaged payload files: never a wrong byte, another copy where there is one, else a refusal."""

import random
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import Broken, SwiftClient

pytestmark = pytest.mark.slow

SIZE_BYTES = 3_000_000
BODY = random.Random(1).randbytes(SIZE_BYTES)


def flip_at(offset: int) -> Callable[[Path], None]:
    """Return what turns over one bit of a file."""

    def flip(path: Path) -> None:
        data = bytearray(path.read_bytes())
        data[offset] ^= 0x10
        path.write_bytes(data)

    return flip


def cut_short(path: Path) -> None:
    """Take a file's last byte away."""
    path.write_bytes(path.read_bytes()[:-1])


DAMAGES: dict[str, Callable[[Path], object]] = {
    "first byte": flip_at(0),
    "middle": flip_at(SIZE_BYTES // 2),
    "block table": flip_at(SIZE_BYTES + 20),
    "last byte": flip_at(-1),
    "cut": cut_short,
    "empty": lambda path: path.write_bytes(b""),
    "gone": lambda path: path.unlink(),
}


def payload_of(cloud: RunningCloud, device: int) -> Path:
    """Return the only payload file of a device."""
    (path,) = (cloud.storage.device(device) / "payload").glob("??/*")
    return path


def test_a_single_damaged_payload_is_refused_and_quarantined(cloud: RunningCloud) -> None:
    cloud.start("--workers", "1")
    with SwiftClient(cloud) as client:
        client.put("/c")
        for name, damage in DAMAGES.items():
            assert client.put(f"/c/{name}", BODY).status == 201
            path = payload_of(cloud, 0)
            damage(path)
            if name == "middle":  # the status is sent before the damage is met: the answer breaks
                with pytest.raises(Broken):
                    client.get(f"/c/{name}")
            else:
                assert client.get(f"/c/{name}").status == 503
            assert not path.exists()
            quarantined = cloud.storage.device(0) / "quarantine" / path.name
            assert quarantined.exists() == (name != "gone")
            assert client.get(f"/c/{name}").status == 503
            assert client.head(f"/c/{name}").headers["etag"]
            assert client.put(f"/c/{name}", b"healed").status == 201
            assert client.get(f"/c/{name}").body == b"healed"


@pytest.mark.long
def test_bytes_before_the_damage_are_right(cloud: RunningCloud) -> None:
    cloud.start("--workers", "1")
    with SwiftClient(cloud) as client:
        client.put("/c")
        client.put("/c/o", BODY)
        DAMAGES["middle"](payload_of(cloud, 0))
        assert client.get("/c/o", Range="bytes=100-999999").body == BODY[100:1_000_000]
        received = b"".join(client.pieces("/c/o"))
        assert SIZE_BYTES // 3 < len(received) < SIZE_BYTES
        assert BODY.startswith(received)


def test_another_copy_is_served(cloud: RunningCloud) -> None:
    cloud.start("--workers", "1", "--devices", "3", "--replicas", "3")
    assert cloud.atoll("keeper", "pause").returncode == 0  # which would make copies whole again
    with SwiftClient(cloud) as client:
        client.put("/c")
        for name, damage in DAMAGES.items():
            assert client.put(f"/c/{name}", BODY).status == 201
            paths = [payload_of(cloud, device) for device in range(3)]
            for path in paths[:2]:
                damage(path)
            for _ in range(3):
                answer = client.get(f"/c/{name}")
                assert (answer.status, answer.body == BODY) == (200, True), name
            damage(paths[2])
            if name == "middle":
                with pytest.raises(Broken):
                    client.get(f"/c/{name}")
            assert client.get(f"/c/{name}").status == 503
            assert client.delete(f"/c/{name}").status == 204


@pytest.mark.long
def test_the_audit_finds_what_nobody_reads(cloud: RunningCloud) -> None:
    cloud.start("--set", "storage.audit_interval_s=1")
    with SwiftClient(cloud) as client:
        client.put("/c")
        client.put("/c/o", BODY)
        path = payload_of(cloud, 0)
        DAMAGES["middle"](path)
        wait_for(lambda: not path.exists())
        assert (cloud.storage.device(0) / "quarantine" / path.name).exists()
        assert client.get("/c/o").status == 503
    keeper = wait_for(lambda: cloud.role("keeper")["status"].get("payloads_damaged"))
    assert keeper == 1
