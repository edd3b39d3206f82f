"""Object lock holds against everything that this door can do to an object."""

from __future__ import annotations

import pytest

from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.object import ObjectRecord
from storage.proxy.engine import Attributes
from storage.reaper.due import settle_due
from tests.storage.swift.swift_harness import Answer, Client, Swift

DAY_S = 86_400


async def mark(swift: Swift, **values: str) -> None:
    """Set what S3 notes of the container."""
    noted = {"x-s3-" + name.replace("_", "-"): value for name, value in values.items()}
    await swift.memory.store.update_container("AUTH_test", "c", noted)


@pytest.fixture
async def owner(swift: Swift, tester: Client) -> Client:
    """Has a container whose new objects are locked for a day, and one without versions."""
    await tester("PUT", "plain")
    await tester("PUT", "c")
    lock = {"object_lock": "Enabled", "object_lock_default": "COMPLIANCE 1 Days"}
    await mark(swift, versioning="Enabled", **lock)
    return tester


@pytest.fixture
async def version(owner: Client) -> str:
    """The locked version of the object "o"."""
    return (await owner("PUT", "c", "o", body=b"locked"))["x-object-version-id"]


async def read(client: Client, version: str, name: str = "o") -> Answer:
    return await client("GET", "c", name, query=f"version-id={version}")


async def delete(client: Client, version: str) -> int:
    return (await client("DELETE", "c", "o", query=f"version-id={version}")).status


async def bulk_delete(client: Client, *paths: str) -> Answer:
    headers = {"accept": "application/json"}
    body = "\n".join(paths).encode()
    return await client.request("POST", "/v1/AUTH_test", headers, body, query="bulk-delete")


async def pass_time(swift: Swift, seconds: int) -> None:
    """Let time pass, and the keeper remove what is due."""
    memory = swift.memory
    memory.world.clock.offset_ns += seconds * 10**9  # type: ignore[attr-defined]
    await settle_due(
        memory.world, memory.store, [device.replica for device in memory.devices.values()]
    )


async def test_writes_and_deletions_leave_the_locked_version(owner: Client, version: str) -> None:
    assert (await owner("PUT", "c", "o", body=b"new")).status == 201
    assert (await owner("COPY", "c", "o", destination="c/o")).status == 201
    assert (await bulk_delete(owner, "c/o")).json["Number Deleted"] == 1
    assert (await owner("DELETE", "c", "o")).status == 404
    assert await delete(owner, version) == 403
    assert (await read(owner, version)).body == b"locked"


@pytest.mark.parametrize("mode", ["versions", "history"])
async def test_older_versions_by_location_do_not_take_the_locked_one(
    owner: Client, version: str, mode: str
) -> None:
    await owner("POST", "c", **{f"x_{mode}_location": "plain"})
    for body in (b"1", b"2"):
        assert (await owner("PUT", "c", "o", body=body)).status == 201
    for _ in range(3):
        await owner("DELETE", "c", "o")
    assert await delete(owner, version) == 403
    assert (await read(owner, version)).body == b"locked"


async def test_the_container_keeps_its_versions_and_itself(owner: Client, version: str) -> None:
    assert (await owner("POST", "c", x_versions_enabled="false")).status == 409
    assert (await owner("PUT", "c", x_versions_enabled="false")).status == 409
    report = (await bulk_delete(owner, "c/o", "c")).json
    assert report["Errors"] == [["c", "409 Conflict"]]
    assert (await owner("DELETE", "c")).status == 409
    assert (await read(owner, version)).body == b"locked"


async def test_no_restored_version_takes_the_place_of_a_locked_null_version(
    swift: Swift, tester: Client
) -> None:
    await tester("PUT", "c")
    await tester("PUT", "c", "o", body=b"null")
    await mark(swift, versioning="Enabled", object_lock="Enabled")
    newer = (await tester("PUT", "c", "o", body=b"newer"))["x-object-version-id"]
    await hold(swift, "o", b"null")
    assert (await tester("PUT", "c", "o", query=f"version-id={newer}")).status == 201
    assert (await tester("GET", "c", "o")).body == b"newer"
    assert await delete(tester, "null") == 403
    assert (await read(tester, "null")).body == b"null"


async def hold(swift: Swift, name: str, version: bytes | None = None) -> None:
    """Put a version under legal hold."""
    store = swift.memory.store
    container = await store.container("AUTH_test", "c")
    assert container is not None

    def change(record: ObjectRecord) -> Attributes:
        return Attributes(record.content_type, record.metadata, record.system | {HOLD: "ON"})

    await store.amend_object(container, name, change, version)


@pytest.mark.parametrize("set_end", ["PUT", "POST"])
async def test_a_locked_object_outlives_its_end(
    swift: Swift, owner: Client, version: str, set_end: str
) -> None:
    answer = await owner(set_end, "c", "o", x_delete_after="10", x_object_meta_a="b")
    assert answer.status in (201, 202)
    version = answer.get("x-object-version-id") or version
    found = await record_of(swift)
    assert found.system[MODE] == "COMPLIANCE"
    assert int(found.system[UNTIL]) > swift.memory.world.clock.wall_ns() / 1e9 + DAY_S - 10
    await pass_time(swift, 1000)
    assert (await owner("GET", "c", "o")).status == 200
    assert (await read(owner, version)).status == 200
    assert await delete(owner, version) == 403


async def record_of(swift: Swift) -> ObjectRecord:
    """Return what the store has of the object "o"."""
    container = await swift.memory.store.container("AUTH_test", "c")
    assert container is not None
    found = await swift.memory.store.object(container, "o")
    assert found is not None
    return found


async def test_no_large_object_is_locked_whose_segments_are_not(owner: Client) -> None:
    await owner("PUT", "plain", "s", body=b"segment")
    body = b'[{"path": "plain/s"}]'
    answer = await owner("PUT", "c", "large", query="multipart-manifest=put", body=body)
    assert answer.status == 409
    assert b"segments" in answer.body
    assert (await owner("GET", "c", "large")).status == 404


@pytest.mark.parametrize("more", ["", "&async=yes"])
@pytest.mark.parametrize("is_named", [True, False])
async def test_a_large_object_that_was_locked_once_keeps_its_segments(
    swift: Swift, tester: Client, is_named: bool, more: str
) -> None:
    await tester("PUT", "plain")
    await tester("PUT", "c")
    await mark(swift, versioning="Enabled", object_lock="Enabled")
    await tester("PUT", "plain", "s", body=b"segment")
    body = b'[{"path": "plain/s"}]'
    answer = await tester("PUT", "c", "large", query="multipart-manifest=put", body=body)
    version = answer["x-object-version-id"]
    await hold(swift, "large")
    named = f"version-id={version}&" if is_named else ""
    query = f"{named}multipart-manifest=delete{more}"
    assert b"Object lock" in (await tester("DELETE", "c", "large", query=query)).body
    await pass_time(swift, 1000)
    assert (await read(tester, version, "large")).body == b"segment"
    assert (await tester("GET", "c", "large")).body == b"segment"
