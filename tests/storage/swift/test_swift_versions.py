"""Writes through this door into a container that the other door keeps versions of."""

import pytest

from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.row import MODIFIED
from storage.model.version_rows import VersionQuery, version_row
from storage.proxy.engine import Attributes
from storage.reaper.due import settle_due
from tests.storage.swift.swift_harness import Client, Swift


async def marks(swift: Swift, **values: str) -> None:
    """Set what S3 notes of the container."""
    noted = {"x-s3-" + name.replace("_", "-"): value for name, value in values.items()}
    await swift.memory.store.update_container("AUTH_test", "c", noted)


async def versions(swift: Swift) -> list[tuple[str, bool, bool]]:
    """Return name, whether it is the latest and whether it marks a deletion, of each version."""
    record = await swift.memory.store.container("AUTH_test", "c")
    assert record is not None
    entries = await swift.memory.store.list_versions(record, VersionQuery())
    return [(one.name, one.is_latest, one.is_delete_marker) for one in entries]


@pytest.fixture
async def owner(swift: Swift, tester: Client) -> Client:
    await tester("PUT", "c")
    await marks(swift, versioning="Enabled")
    return tester


async def test_puts_copies_and_deletes_keep_versions(swift: Swift, owner: Client) -> None:
    await owner("PUT", "c", "a", body=b"1")
    await owner("PUT", "c", "a", body=b"2")
    await owner("COPY", "c", "a", destination="c/a")
    assert await versions(swift) == [("a", True, False), ("a", False, False), ("a", False, False)]
    assert (await owner("DELETE", "c", "a")).status == 204
    assert (await owner("GET", "c", "a")).status == 404
    assert await versions(swift) == [("a", True, True), *[("a", False, False)] * 3]


async def test_bulk_deletes_keep_versions(swift: Swift, owner: Client) -> None:
    await owner("PUT", "c", "a", body=b"1")
    headers = {"accept": "application/json"}
    answer = await owner.request("POST", "/v1/AUTH_test", headers, b"c/a", query="bulk-delete")
    assert answer.json["Number Deleted"] == 1
    assert await versions(swift) == [("a", True, True), ("a", False, False)]


async def test_to_delete_nothing_leaves_a_mark(swift: Swift, owner: Client) -> None:
    assert (await owner("DELETE", "c", "a")).status == 404
    assert await versions(swift) == [("a", True, True)]


async def test_new_objects_get_the_retention_of_the_bucket(swift: Swift, owner: Client) -> None:
    await marks(swift, object_lock="Enabled", object_lock_default="COMPLIANCE 1 Days")
    before_s = swift.memory.world.clock.wall_ns() // 10**9
    await owner("PUT", "c", "a", body=b"1")
    record = await swift.memory.store.container("AUTH_test", "c")
    assert record is not None
    found = await swift.memory.store.object(record, "a")
    assert found is not None
    after_s = swift.memory.world.clock.wall_ns() // 10**9
    assert found.system[MODE] == "COMPLIANCE"
    assert before_s <= int(found.system[UNTIL]) - 86400 <= after_s


async def test_switching_versions_on_and_off_is_one_state_for_both_doors(
    swift: Swift, tester: Client
) -> None:
    await tester("PUT", "c")
    assert (await tester("HEAD", "c")).get("x-versions-enabled") is None
    for header, state, shown in (("true", "Enabled", "True"), ("false", "Suspended", "False")):
        assert (await tester("POST", "c", x_versions_enabled=header)).status == 204
        record = await swift.memory.store.container("AUTH_test", "c")
        assert record is not None
        assert record.values["x-s3-versioning"] == state
        assert (await tester("HEAD", "c"))["x-versions-enabled"] == shown
    await marks(swift, object_lock="Enabled", versioning="Enabled")
    assert (await tester("POST", "c", x_versions_enabled="false")).status == 409


async def test_single_versions_are_read_deleted_and_written_again(owner: Client) -> None:
    first = (await owner("PUT", "c", "a %", body=b"1"))["x-object-version-id"]
    second = (await owner("PUT", "c", "a %", body=b"22"))["x-object-version-id"]
    marker = (await owner("DELETE", "c", "a %"))["x-object-version-id"]
    assert len({first, second, marker}) == 3
    answer = await owner("GET", "c", "a %", query=f"version-id={first}")
    assert (answer.body, answer["x-object-version-id"]) == (b"1", first)
    gone = await owner("GET", "c", "a %", query=f"version-id={marker}")
    assert gone.status == 404
    assert gone["content-type"] == "application/x-deleted;swift_versions_deleted=1"
    deleted = await owner("DELETE", "c", "a %", query=f"version-id={first}")
    assert (deleted.status, deleted["x-object-version-id"]) == (204, first)
    missing = await owner("DELETE", "c", "a %", query=f"version-id={first}")
    assert missing.status == 404
    copied = await owner("COPY", "c", "a %", query=f"version-id={second}", destination="c/b")
    assert copied.status == 201
    assert (await owner("GET", "c", "b")).body == b"22"


async def test_all_versions_are_listed(owner: Client) -> None:
    puts = [await owner("PUT", "c", name, body=body) for name in "ab" for body in (b"1", b"22")]
    answers = [*puts, await owner("DELETE", "c", "a")]
    ids = [answer["x-object-version-id"] for answer in answers]
    expected = [("a", ids[4], True), ("a", ids[1], False), ("a", ids[0], False),
                ("b", ids[3], True), ("b", ids[2], False)]  # fmt: skip

    async def listed(query: str) -> list[tuple[str, str, bool]]:
        entries = (await owner("GET", "c", query=f"versions&{query}")).json
        return [(one["name"], one["version_id"], one["is_latest"]) for one in entries]

    assert await listed("") == expected
    assert await listed("reverse=yes") == expected[::-1]
    for place, (name, version, _) in enumerate(expected):
        marker = f"marker={name}&version_marker={version}"
        assert await listed(marker) == expected[place + 1 :]
        assert await listed(f"{marker}&reverse=yes") == expected[:place][::-1]
    assert await listed("marker=a") == expected[3:]
    assert await listed("marker=b&reverse=on&limit=2") == expected[1:3][::-1]
    marker_entry = (await owner("GET", "c", query="versions")).json[0]
    assert marker_entry["content_type"] == "application/x-deleted;swift_versions_deleted=1"
    about = (await owner("HEAD", "c")).meta("x-container-")
    assert (await owner("GET", "c", query="versions")).meta("x-container-") == about != {}
    assert b"Delete all versions" in (await owner("DELETE", "c")).body
    for wrong in ("format=xml", "format=plain"):
        assert (await owner("GET", "c", query=f"versions&{wrong}")).status == 406


async def test_versions_of_static_large_objects(owner: Client) -> None:
    await owner("PUT", "c", "s1", body=b"1")
    await owner("PUT", "c", "s2", body=b"22")
    ids = []
    for segment in ("s1", "s2"):
        body = b'[{"path": "c/%b"}]' % segment.encode()
        answer = await owner("PUT", "c", "o", query="multipart-manifest=put", body=body)
        ids.append(answer["x-object-version-id"])
    for version, body in zip(ids, (b"1", b"22"), strict=True):
        query = f"version-id={version}"
        assert (await owner("GET", "c", "o", query=query)).body == body
        manifest = await owner("GET", "c", "o", query=f"{query}&multipart-manifest=get")
        assert manifest.json[0]["bytes"] == len(body)
    assert (await owner("PUT", "c", "o", query=f"version-id={ids[0]}")).status == 201
    assert (await owner("GET", "c", "o"))["x-static-large-object"] == "True"
    assert (await owner("GET", "c", "o")).body == b"1"


async def test_a_restored_version_is_the_latest_without_a_new_one(owner: Client) -> None:
    ids = [
        (await owner("PUT", "c", "a %", body=body))["x-object-version-id"]
        for body in (b"1", b"22", b"333")
    ]
    for number, body in ((1, b"22"), (0, b"1")):
        answer = await owner("PUT", "c", "a %", query=f"version-id={ids[number]}")
        assert (answer.status, answer["x-object-version-id"]) == (201, ids[number])
        now = await owner("GET", "c", "a %")
        assert (now.body, now["x-object-version-id"]) == (body, ids[number])
        assert now["content-location"] == f"/v1/AUTH_test/c/a%20%25?version-id={ids[number]}"
        expected = [("a %", ids[place], place == number) for place in (2, 1, 0)]
        assert await listed(owner) == expected
        assert await listed(owner, "reverse=on") == expected[::-1]
        assert await listed(owner, "limit=1") == expected[:1]
        after = f"marker=a%20%25&version_marker={ids[2]}"
        assert await listed(owner, after) == expected[1:]
    assert (await owner("GET", "c", "a %", query="version-id=null")).status == 404
    (entry,) = (await owner("GET", "c", query="format=json")).json
    assert entry["symlink_path"].endswith(f"?version-id={ids[0]}")


async def test_a_restored_version_goes_with_the_object(owner: Client) -> None:
    first = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    second = (await owner("PUT", "c", "o", body=b"2"))["x-object-version-id"]
    await owner("PUT", "c", "o", query=f"version-id={first}")
    deleted = await owner("DELETE", "c", "o", query=f"version-id={first}")
    assert deleted["x-object-current-version-id"] == "null"
    assert (await owner("GET", "c", "o")).status == 404
    assert await listed(owner) == [("o", second, False)]
    await owner("PUT", "c", "o", query=f"version-id={second}")
    third = (await owner("PUT", "c", "o", body=b"3"))["x-object-version-id"]
    assert await listed(owner) == [("o", third, True), ("o", second, False)]
    for version in (second, third):
        assert (await owner("DELETE", "c", "o", query=f"version-id={version}")).status == 204
    assert (await owner("DELETE", "c")).status == 204


async def test_a_restored_copy_is_kept_once_its_original_has_expired(swift, owner):
    first = (await owner("PUT", "c", "o", body=b"first"))["x-object-version-id"]
    second = (await owner("PUT", "c", "o", body=b"2"))["x-object-version-id"]
    await owner("PUT", "c", "o", query=f"version-id={first}")
    store = swift.memory.store
    container = await store.container("AUTH_test", "c")
    await store.delete_version(container, "o", bytes.fromhex(first))  # as a lifecycle rule does
    read = await owner("GET", "c", "o")
    assert (read.body, read["x-object-version-id"]) == (b"first", "null")
    await owner("PUT", "c", "o", query=f"version-id={second}")
    assert (await owner("GET", "c", "o")).body == b"2"
    (_, current, _), *_ = await listed(owner)
    await owner("DELETE", "c", "o", query=f"version-id={current}")
    entries = await store.list_versions(container, VersionQuery())
    assert len(b"first") in [entry.row.size_bytes for entry in entries]
    assert (await owner("GET", "c", "o", query="version-id=null")).body == b"first"
    for _, version, _ in reversed(await listed(owner)):
        await owner("DELETE", "c", "o", query=f"version-id={version}")
    assert (await owner("DELETE", "c")).status == 204


@pytest.mark.parametrize("is_overwritten", [False, True])
async def test_a_locked_copy_outlives_its_original(swift, owner, is_overwritten):
    first = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    await owner("PUT", "c", "o", body=b"2")
    await owner("PUT", "c", "o", query=f"version-id={first}")
    store = swift.memory.store
    container = await store.container("AUTH_test", "c")
    await store.amend_object(
        container, "o", lambda copy: Attributes("", {}, {**copy.system, HOLD: "ON"})
    )
    if is_overwritten:
        await owner("PUT", "c", "o", body=b"3")
    assert (await owner("DELETE", "c", "o", query=f"version-id={first}")).status == 204
    assert (await owner("GET", "c", "o")).status == (200 if is_overwritten else 404)
    assert (await owner("GET", "c", "o", query="version-id=null")).body == b"1"


async def test_a_noncurrent_copy_is_deleted_with_its_original(swift, owner):
    first = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    await owner("PUT", "c", "o", body=b"2")
    await owner("PUT", "c", "o", query=f"version-id={first}")
    await owner("PUT", "c", "o", body=b"3")
    await owner("DELETE", "c", "o", query=f"version-id={first}")
    assert len(await listed(owner)) == len(await versions(swift)) == 2
    assert (await owner("GET", "c", "o")).body == b"3"


async def test_a_null_version_outlives_the_restoration_of_another(tester: Client) -> None:
    await tester("PUT", "c")
    await tester("PUT", "c", "o", body=b"null")
    await tester("POST", "c", x_versions_enabled="true")
    version = (await tester("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    await tester("PUT", "c", "o", body=b"2")
    assert (await tester("PUT", "c", "o", query=f"version-id={version}")).status == 201
    assert (await tester("GET", "c", "o")).body == b"1"
    assert (await tester("GET", "c", "o", query="version-id=null")).body == b"null"


async def test_versions_are_the_owners(swift: Swift, owner: Client) -> None:
    version = (await owner("PUT", "c", "a", body=b"1"))["x-object-version-id"]
    await owner("POST", "c", x_container_read=".r:*,test:tester3", x_container_write="test:tester3")
    query = f"version-id={version}"
    anyone = await swift.anonymous.request("GET", owner.path("c", "a"), query=query)
    assert anyone.status == 401
    colleague = swift.clients["test:tester3"]
    assert (await colleague("GET", "c", "a")).body == b"1"
    assert (await colleague("GET", "c", "a", query=query)).status == 403
    assert (await colleague("DELETE", "c", "a", query=query)).status == 403


async def test_what_versions_cannot_do(owner: Client) -> None:
    await owner("PUT", "plain")
    await owner("PUT", "plain", "a", body=b"1")
    plain = await owner("GET", "plain", "a", query="version-id=null")
    assert (plain.status, plain["x-object-version-id"]) == (200, "null")
    assert (await owner("GET", "plain", "a", query="version-id=" + "0" * 24)).status == 400
    version = (await owner("PUT", "c", "a", body=b"1"))["x-object-version-id"]
    for method, version_id, body, status in (
        ("POST", version, b"", 400),
        ("PUT", "null", b"", 400),
        ("PUT", version, b"x", 400),
        ("PUT", "0" * 24, b"", 404),
        ("GET", "x", b"", 400),
        ("GET", "1401234567.12345", b"", 404),
    ):
        answer = await owner(method, "c", "a", query=f"version-id={version_id}", body=body)
        assert answer.status == status, (method, version_id)


async def listed(client: Client, query: str = "") -> list[tuple[str, str, bool]]:
    """Return name, version and whether it is the latest, of each version that is listed."""
    answer = await client("GET", "c", query=f"versions&{query}")
    return [(one["name"], one["version_id"], one["is_latest"]) for one in answer.json]


async def test_no_older_version_takes_the_place_of_a_deleted_one(owner: Client) -> None:
    first = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    second = (await owner("PUT", "c", "o", body=b"2"))["x-object-version-id"]
    deleted = await owner("DELETE", "c", "o", query=f"version-id={second}")
    assert (deleted.status, deleted["x-object-current-version-id"]) == (204, "null")
    assert (await owner("GET", "c", "o")).status == 404
    assert (await owner("GET", "c", "o", query=f"version-id={first}")).body == b"1"
    assert await listed(owner) == [("o", first, False)]
    assert await listed(owner, "limit=1") == [("o", first, False)]
    assert (await owner("DELETE", "c", "o", query=f"version-id={first}")).status == 204
    assert (await owner("DELETE", "c")).status == 204


async def test_the_object_goes_and_its_versions_stay(owner: Client) -> None:
    version = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    assert (await owner("DELETE", "c", "o", query="version-id=null")).status == 204
    assert (await owner("GET", "c", "o")).status == 404
    assert await listed(owner) == [("o", version, False)]
    assert (await owner("DELETE", "c", "o", query="version-id=null")).status == 204


async def test_a_null_version_with_data_outlives_the_deletion_of_a_newer_one(
    swift: Swift, tester: Client
) -> None:
    await tester("PUT", "c")
    await tester("PUT", "c", "o", body=b"null")
    await tester("POST", "c", x_versions_enabled="true")
    newer = (await tester("PUT", "c", "o", body=b"newer"))["x-object-version-id"]
    assert (await tester("DELETE", "c", "o", query=f"version-id={newer}")).status == 204
    assert (await tester("GET", "c", "o")).status == 404
    assert (await tester("GET", "c", "o", query="version-id=null")).body == b"null"


async def test_where_versions_are_off_a_deletion_leaves_no_mark(owner: Client) -> None:
    version = (await owner("PUT", "c", "old", body=b"1"))["x-object-version-id"]
    await owner("POST", "c", x_versions_enabled="false")
    for name in ("old", "new"):
        await owner("PUT", "c", name, body=b"2")
        assert (await owner("DELETE", "c", name)).status == 204
        assert (await owner("DELETE", "c", name)).status == 404
    assert await listed(owner) == [("old", version, False)]
    await owner("DELETE", "c", "old", query=f"version-id={version}")
    assert (await owner("DELETE", "c")).status == 204


async def test_listings_tell_the_content_type_that_a_post_gave(owner: Client) -> None:
    version = (await owner("PUT", "c", "o", content_type="text/a"))["x-object-version-id"]
    await owner("POST", "c", "o", content_type="text/b")
    await owner("PUT", "c", "o", content_type="text/c")
    found = (await owner("GET", "c", query="versions")).json
    assert [one["content_type"] for one in found] == ["text/c", "text/b"]
    assert found[1]["version_id"] == version


async def test_a_null_version_that_is_not_there_stands_before_all_others(owner: Client) -> None:
    version = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    assert await listed(owner, "marker=o&version_marker=null") == [("o", version, False)]


async def test_a_listing_says_where_the_current_version_is(owner: Client) -> None:
    version = (await owner("PUT", "c", "a %", body=b"1"))["x-object-version-id"]
    (found,) = (await owner("GET", "c", query="format=json")).json
    assert found["symlink_path"] == f"/v1/AUTH_test/c/a%20%25?version-id={version}"
    assert found["version_symlink"] is True


async def test_time_ends_the_object_and_keeps_its_versions(swift: Swift, owner: Client) -> None:
    version = (await owner("PUT", "c", "o", body=b"1", x_delete_after="1"))["x-object-version-id"]
    newer = (await owner("PUT", "c", "p", body=b"2"))["x-object-version-id"]
    await owner("POST", "c", "p", x_delete_after="1")
    memory = swift.memory
    memory.world.clock.offset_ns += 2 * 10**9  # type: ignore[attr-defined]
    replicas = [device.replica for device in memory.devices.values()]
    for _ in range(2):
        for name, kept in (("o", version), ("p", newer)):
            assert (await owner("GET", "c", name)).status == 404
            assert (await owner("GET", "c", name, query=f"version-id={kept}")).status == 200
        await settle_due(memory.world, memory.store, replicas)
    assert await listed(owner) == [("o", version, False), ("p", newer, False)]
    assert (await owner("GET", "c")).lines == []


async def test_an_object_does_not_come_back_with_the_end_of_its_delete_marker(
    owner: Client,
) -> None:
    version = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    marker = (await owner("DELETE", "c", "o"))["x-object-version-id"]
    assert (await owner("DELETE", "c", "o", query=f"version-id={marker}")).status == 204
    assert (await owner("GET", "c", "o")).status == 404
    assert await listed(owner) == [("o", version, False)]


async def test_the_deletion_of_an_older_version_leaves_the_object(owner: Client) -> None:
    older = (await owner("PUT", "c", "o", body=b"1"))["x-object-version-id"]
    newer = (await owner("PUT", "c", "o", body=b"2"))["x-object-version-id"]
    deleted = await owner("DELETE", "c", "o", query=f"version-id={older}")
    assert deleted["x-object-current-version-id"] == newer
    assert (await owner("GET", "c", "o")).body == b"2"


async def test_a_version_is_restored_without_its_end(swift: Swift, owner: Client) -> None:
    version = (await owner("PUT", "c", "o", body=b"1", x_delete_after="1"))["x-object-version-id"]
    swift.memory.world.clock.offset_ns += 2 * 10**9  # type: ignore[attr-defined]
    assert (await owner("PUT", "c", "o", query=f"version-id={version}")).status == 201
    assert (await owner("GET", "c", "o")).body == b"1"


@pytest.mark.parametrize("is_amended", [False, True])
async def test_the_version_from_before_versioning_keeps_its_date(
    tester: Client, is_amended: bool
) -> None:
    await tester("PUT", "c")
    await tester("PUT", "c", "a", body=b"1")
    if is_amended:
        await tester("POST", "c", "a", x_object_meta_colour="red")
    (before,) = (await tester("GET", "c", query="format=json")).json
    await tester("POST", "c", x_versions_enabled="true")
    await tester("PUT", "c", "a", body=b"2")
    newest, null = (await tester("GET", "c", query="versions")).json
    assert null["last_modified"] == before["last_modified"] != newest["last_modified"]


async def test_a_null_version_of_an_earlier_release_shows_when_it_was_written(
    tester: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    def released_row(*arguments):
        row = version_row(*arguments)
        return row._replace(extra={k: v for k, v in (row.extra or {}).items() if k != MODIFIED})

    monkeypatch.setattr("storage.proxy.registers.rows.version_row", released_row)
    await test_the_version_from_before_versioning_keeps_its_date(tester, is_amended=False)
