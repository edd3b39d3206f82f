"""The reader refuses what is dangerous; the writer's documents come back as they went."""

from __future__ import annotations

from urllib.parse import unquote_plus
from xml.etree import ElementTree

import botocore.parsers
import botocore.session
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from atoll.aws.xml import (
    INSTANCE_NAMESPACE,
    NAMESPACE,
    Content,
    Element,
    Fragment,
    XmlError,
    XmlLimits,
    document,
    element,
    escape,
    escape_all,
    parse,
    rows,
    url_encode,
    url_encode_all,
)

# What XML 1.0 can carry through a reader unchanged.
TEXT = st.text(
    st.characters(exclude_categories=["Cs"], exclude_characters="\ufffe\uffff").filter(
        lambda character: character >= " " or character in "\t\n\r"
    ),
    max_size=20,
)
NAME = st.sampled_from(["Key", "Value", "Tag", "Owner"])


def tree(content: Content) -> object:
    """Return what a reader should find."""
    if isinstance(content, bool):
        return "true" if content else "false"
    if isinstance(content, str | int):
        return str(content)
    children = [(name, tree(inner)) for name, inner in content or () if inner is not None]
    return children or ""


def read(found: Element) -> object:
    return [(child.name, read(child)) for child in found] or found.text


CONTENT = st.recursive(
    st.none() | TEXT | st.integers() | st.booleans(),
    lambda inner: st.lists(st.tuples(NAME, inner), max_size=3),
    max_leaves=10,
)


@settings(max_examples=50)
@given(st.lists(st.tuples(NAME, CONTENT), max_size=4))
def test_what_is_written_is_read(content: list[tuple[str, Content]]) -> None:
    found = parse(document("Root", content), "Root")
    assert read(found) == tree(content)


def test_documents() -> None:
    written = document("Tagging", [("TagSet", [("Tag", [("Key", "a&b"), ("Value", "")])])])
    assert written == (
        b'<?xml version="1.0" encoding="UTF-8"?>\n'
        b'<Tagging xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><TagSet><Tag>'
        b"<Key>a&amp;b</Key><Value/></Tag></TagSet></Tagging>"
    )
    assert document("Error", (), namespace="").endswith(b"<Error/>")
    assert element("A", None) == ""
    assert element("A", Fragment("<B/>"), {"c": '"<'}) == '<A c="&quot;&lt;"><B/></A>'


def test_lone_surrogates_do_not_stop_an_answer() -> None:
    assert document("A", "\ud800", namespace="").endswith(b"<A>?</A>")


@pytest.mark.parametrize(
    ("text", "escaped"),
    [
        ("plain ünï €", "plain ünï €"),
        ("<a & \"b\" 'c'>", "&lt;a &amp; &quot;b&quot; 'c'&gt;"),
        ("&amp;", "&amp;amp;"),
        ("a\r\n\tb", "a&#xd;\n\tb"),
        ("\x00\x01\x1f\ufffe", "&#x0;&#x1;&#x1f;&#xfffe;"),
    ],
)
def test_escapes(text: str, escaped: str) -> None:
    assert escape(text) == escaped
    assert list(escape_all(["x", text])) == ["x", escaped]


@given(st.lists(st.text(max_size=10), max_size=5))
def test_many_are_escaped_as_each(texts: list[str]) -> None:
    assert list(escape_all(texts)) == [escape(text) for text in texts]


@given(st.lists(st.text(st.characters(exclude_categories=["Cs"]), max_size=10), max_size=5))
def test_url_encoding_is_undone_as_clients_do(texts: list[str]) -> None:
    encoded = url_encode_all(texts)
    assert [unquote_plus(text) for text in encoded] == texts
    assert list(encoded) == [url_encode(text) for text in texts]


def test_url_encoding() -> None:
    assert url_encode("a/b c+d~é*\x01") == "a/b+c%2Bd%7E%C3%A9*%01"


def test_rows_are_elements() -> None:
    columns = {"Key": escape_all(["a&b", "c"]), "Size": ["1", "2"]}
    slow = [element("Contents", [("Key", "a&b"), ("Size", 1)])]
    slow.append(element("Contents", [("Key", "c"), ("Size", 2)]))
    assert rows("Contents", columns) == "".join(slow)
    with pytest.raises(ValueError, match="shorter"):
        rows("Contents", {"Key": ["a"], "Size": []})


def test_botocore_reads_a_listing() -> None:
    keys = ["a&<>\"' b", "ünï/€", "tab\tline\nreturn\r"]
    page = document(
        "ListBucketResult",
        [
            ("Name", "b"),
            ("KeyCount", 3),
            ("IsTruncated", False),
            ("Prefix", ""),
        ],
    )
    entries = rows("Contents", {"Key": escape_all(keys), "Size": ["1", "2", "3"]})
    body = page.replace(b"</ListBucketResult>", entries.encode() + b"</ListBucketResult>")
    model = botocore.session.get_session().get_service_model("s3")
    shape = model.operation_model("ListObjectsV2").output_shape
    response = {"status_code": 200, "headers": {}, "body": body}
    parsed = botocore.parsers.create_parser("rest-xml").parse(response, shape)
    assert [entry["Key"] for entry in parsed["Contents"]] == keys
    assert (parsed["IsTruncated"], parsed["KeyCount"]) == (False, 3)


def test_what_a_tree_offers() -> None:
    data = (
        f'<A xmlns="{NAMESPACE}" xmlns:xsi="{INSTANCE_NAMESPACE}" id="1"><!-- no matter -->'
        "<B>x</B><C/><B><![CDATA[<y>]]></B>"
        '<D xsi:type="Group"/></A>'
    )
    found = parse(data.encode(), "A")
    assert found.attributes == {"id": "1"}
    assert [child.text for child in found.all("B")] == ["x", "<y>"]
    assert (found.value("B"), found.value("C"), found.value("E")) == ("x", "", None)
    last = found.find("D")
    assert last is not None
    assert last.attributes == {"type": "Group"}
    assert [child.name for child in found] == ["B", "C", "B", "D"]


BILLION_LAUGHS = (
    b'<!DOCTYPE a [<!ENTITY b "bbbbbbbbbb"><!ENTITY c "&b;&b;&b;&b;&b;&b;&b;&b;">]><a>&c;</a>'
)
REFUSED = {
    "empty": b"",
    "no XML": b"{}",
    "cut off": b"<a><b>",
    "two roots": b"<a/><a/>",
    "another root": b"<b/>",
    "document type": b"<!DOCTYPE a><a/>",
    "bomb": BILLION_LAUGHS,
    "external entity": b'<!DOCTYPE a [<!ENTITY e SYSTEM "file:///etc/passwd">]><a>&e;</a>',
    "external subset": b'<!DOCTYPE a SYSTEM "http://x/a.dtd"><a/>',
    "parameter entity": b'<!DOCTYPE a [<!ENTITY % e SYSTEM "http://x">%e;]><a/>',
    "undefined entity": b"<a>&e;</a>",
    "instruction": b"<?php a?><a/>",
    "another namespace": b'<a xmlns="http://x/"/>',
    "a namespace of another version": b'<a xmlns="http://s3.amazonaws.com/doc/2006-03-02/"/>',
    "another namespace within": b'<a><x:b xmlns:x="http://x/"/></a>',
    "unbound prefix": b"<x:a/>",
    "too deep": b"<a>" * 17 + b"</a>" * 17,
    "too many": b"<a>" + b"<b/>" * 60_000 + b"</a>",
    "too large": b"<a>" + b" " * (4 << 20) + b"</a>",
    "text between elements": b"<a>x<b/></a>",
    "control character": b"<a>\x01</a>",
    "reference to a control character": b"<a>&#x1;</a>",
    "no UTF-8": b"<a>\xff</a>",
    "unknown encoding": b'<?xml version="1.0" encoding="no-such"?><a/>',
    "encoding that is no text": b'<?xml version="1.0" encoding="rot13"?><a/>',
    "XML 1.1": b'<?xml version="1.1"?><a>&#x1;</a>',
    "attribute twice": b'<a b="1" b="2"/>',
}


@pytest.mark.parametrize("name", REFUSED)
def test_what_is_refused(name: str) -> None:
    with pytest.raises(XmlError):
        parse(REFUSED[name], "a")


def test_limits() -> None:
    limits = XmlLimits(size_bytes_max=20, depth_max=2, elements_max=3)
    parse(b"<a><b/><b/></a>", "a", limits)
    for data in (b"<a><b/><b/><b/></a>", b"<a><b><c/></b></a>", b"<a>" + b" " * 14 + b"</a>"):
        with pytest.raises(XmlError):
            parse(data, "a", limits)


def test_the_longest_list_of_parts_fits() -> None:
    part = (
        b"<Part><PartNumber>10000</PartNumber><ETag>&quot;d41d8cd98f00b204e9800998ecf8427e&quot;"
        b"</ETag><ChecksumSHA256>47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=</ChecksumSHA256>"
        b"</Part>"
    )
    data = b"<CompleteMultipartUpload>" + part * 10_000 + b"</CompleteMultipartUpload>"
    assert len(parse(data, "CompleteMultipartUpload").children) == 10_000


@given(st.binary(max_size=60) | st.sampled_from(list(REFUSED.values())).map(lambda d: d[:500]))
def test_whatever_is_sent(data: bytes) -> None:
    try:
        found = parse(data, "a")
    except XmlError:
        return
    judge = ElementTree.fromstring(data)  # noqa: S314  we took it for harmless
    assert found.name == judge.tag.rpartition("}")[2]
