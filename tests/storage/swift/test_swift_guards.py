"""A parameter or header that limits a request is obeyed or refused, but never ignored."""

import json

import pytest

PAST = "Sat, 01 Jan 2000 00:00:00 GMT"


@pytest.mark.parametrize(
    ("method", "target", "headers", "status"),
    [
        ("DELETE", "c/a", {"if_none_match": "*"}, 400),
        ("DELETE", "c/a", {"if_unmodified_since": PAST}, 400),
        ("PUT", "c/a", {"if_unmodified_since": PAST}, 400),
        ("PUT", "c/a", {"x_if_delete_at": "1"}, 400),
        ("PUT", "c/a", {"content_range": "bytes 0-0/9"}, 400),
        ("POST", "c/a", {"if_unmodified_since": PAST}, 400),
        ("PUT", "c/a?version-id={old}", {"if_match": "other"}, 400),
        ("DELETE", "c/a?version-id={new}", {"x_if_delete_at": "1"}, 412),
        ("DELETE", "c/large?multipart-manifest=delete", {"if_match": "other"}, 400),
        ("DELETE", "c/large?multipart-manifest=delete&async=yes", {"x_if_delete_at": "1"}, 400),
        ("POST", "?bulk-delete", {"if_match": "other", "body": b"c/a"}, 400),
        ("PUT", "c/a?extract-archive=tar", {"if_none_match": "*"}, 400),
        ("PUT", "c", {"if_none_match": "*"}, 412),
        ("PUT", "new", {"if_none_match": "*"}, 201),
        ("DELETE", "c", {"if_unmodified_since": PAST}, 400),
        ("GET", "c?versions&path=folder", {}, 400),
    ],
)
async def test_nothing_changes(tester, method, target, headers, status):
    await tester("PUT", "c", x_versions_enabled="true")
    ids = {
        body: (await tester("PUT", "c/a", body=body.encode()))["x-object-version-id"]
        for body in ("old", "new")
    }
    manifest = json.dumps([{"path": "c/a"}]).encode()
    await tester("PUT", "c/large", body=manifest, query="multipart-manifest=put")
    path, _, query = target.format(**ids).partition("?")
    answer = await tester(method, *filter(None, path.split("/")), query=query, **headers)
    assert answer.status == status
    assert (await tester("GET", "c/a")).body == b"new"


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("end_marker=b", "a a"),
        ("end_marker=b&reverse=true", "d d c/1 c/1"),
        ("end_marker=c/1&delimiter=/", "a a b b"),
        ("end_marker=c/2&delimiter=/", "a a b b c/"),
        ("end_marker=c/0&delimiter=/&reverse=true", "d d c/"),
        ("end_marker=c/1&delimiter=/&reverse=true", "d d"),
    ],
)
async def test_a_listing_of_versions_ends_at_the_end_marker(tester, query, names):
    await tester("PUT", "c", x_versions_enabled="true")
    for name in ("a", "b", "c/1", "d") * 2:
        await tester("PUT", "c", name)
    entries = (await tester("GET", "c", query=f"versions&{query}")).json
    assert [entry.get("name") or entry["subdir"] for entry in entries] == names.split()
