"""Holds an answer against botocore's model of its operation.

botocore's own parsers pass over what they do not know, so a misspelt element is one that no client
ever sees. Here it is a fault, and so is a value of another type than the model's, a time in another
format, a value that an enumeration lacks, and a required member that is missing.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from xml.etree import ElementTree

from botocore.model import ListShape, MapShape, OperationModel, Shape, StructureShape

from storage.s3.attributes.new import STORAGE_CLASSES

TIME_FORMATS = {
    "iso8601": re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{3})?Z"),
    "rfc822": re.compile(r"[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4} \d\d:\d\d:\d\d GMT"),
}
VALUES = {
    "boolean": re.compile("true|false"),
    "integer": re.compile(r"-?\d+"),
    "long": re.compile(r"-?\d+"),
    "float": re.compile(r"-?\d+(\.\d+)?"),
    "double": re.compile(r"-?\d+(\.\d+)?"),
}
GENERAL_HEADERS = frozenset(("x-amz-request-id", "x-amz-id-2", "x-amzn-requestid"))
"""That every answer may have."""

UNMODELLED_HEADERS = frozenset(("x-amz-tagging-count", "x-amz-version-id"))
"""That S3 sends with more operations than the model says."""

UNMODELLED_VALUES = frozenset(("Prefix", "Suffix"))
"""Of FilterRule.Name: S3 lets clients write them so, and shows them so."""


def check(model: OperationModel, headers: Mapping[str, str], body: bytes) -> None:
    """Fail where a successful answer is not as the model says.

    Args:
        model: of the operation.
        headers: of the answer, by name in lower case.
        body: of the answer.
    """
    is_query = model.metadata["protocol"] == "query"
    found = list(_of_query(model, body) if is_query else _of_rest(model, headers, body))
    assert not found, f"{model.name}: " + "; ".join(found)


def _of_query(model: OperationModel, body: bytes) -> Iterator[str]:
    root = _parse(body)
    namespace = model.metadata["xmlNamespace"]
    if root.tag != f"{{{namespace}}}{model.name}Response":
        yield f"the root is {root.tag}"
    parts = {_local(part): part for part in root}
    shape = model.output_shape
    wrapper = shape.serialization.get("resultWrapper") if shape is not None else None
    if parts.keys() != {"ResponseMetadata", wrapper} - {None}:
        yield f"the parts are {sorted(parts)}"
    elif shape is not None:
        yield from _of_structure(shape, list(parts[str(wrapper)]), "", shape.members)


def _of_rest(model: OperationModel, headers: Mapping[str, str], body: bytes) -> Iterator[str]:
    shape = model.output_shape
    members = {} if shape is None else shape.members
    yield from _of_headers(members, headers)
    inside = {name: one for name, one in members.items() if "location" not in one.serialization}
    payload = None if shape is None else shape.serialization.get("payload")
    if payload is not None:
        inside = {}
        if members[payload].type_name == "structure":
            root = _parse(body)
            yield from _of_structure(members[payload], list(root), payload, None)
    elif model.name == "GetBucketLocation":
        yield from _of_value(inside["LocationConstraint"], _parse(body).text, "")
    elif inside:
        yield from _of_structure(shape, list(_parse(body)), "", inside)
    elif body:
        yield f"there is a body: {body[:100]!r}"


def _of_headers(members: Mapping[str, Shape], headers: Mapping[str, str]) -> Iterator[str]:
    known = GENERAL_HEADERS | UNMODELLED_HEADERS
    prefixes = []
    for member in members.values():
        name = member.serialization.get("name", "").lower()
        if member.serialization.get("location") == "headers":
            prefixes.append(name)
        elif member.serialization.get("location") == "header":
            known |= {name}
            if name in headers:
                yield from _of_value(member, headers[name], name, "rfc822")
    for name in headers:
        if name.startswith("x-amz") and name not in known and not name.startswith(tuple(prefixes)):
            yield f"no header {name} is known"


def _of_element(shape: Shape, element: ElementTree.Element, path: str) -> Iterator[str]:
    if isinstance(shape, StructureShape):
        yield from _of_structure(shape, list(element), path, None)
    elif isinstance(shape, ListShape):
        name = shape.member.serialization.get("name", "member")
        for one in element:
            if _local(one) != name:
                yield f"{path}.{_local(one)} is not known"
            yield from _of_element(shape.member, one, f"{path}.{name}")
    elif isinstance(shape, MapShape):
        for entry in element:
            if [_local(one) for one in entry] != ["key", "value"]:
                yield f"{path} has an odd entry"
            yield from _of_value(shape.key, entry[0].text, path)
            yield from _of_element(shape.value, entry[1], path)
    else:
        if len(element):
            yield f"{path} has elements"
        yield from _of_value(shape, element.text, path)


def _of_structure(
    shape: StructureShape,
    elements: list[ElementTree.Element],
    path: str,
    members: Mapping[str, Shape] | None,
) -> Iterator[str]:
    """Check the elements of a structure.

    Args:
        shape: of it.
        elements: that it has.
        path: where it stands.
        members: those of them that stand in the body; all if not given.
    """
    members = shape.members if members is None else members
    known = {_element_name(name, member): member for name, member in members.items()}
    names = [_local(element) for element in elements]
    for element, name in zip(elements, names, strict=True):
        member = known.get(name)
        if member is None:
            yield f"{path}.{name} is not known"
        elif _is_flat(member):
            yield from _of_element(member.member, element, f"{path}.{name}")
        else:
            if names.count(name) > 1:
                yield f"{path}.{name} is there twice"
            yield from _of_element(member, element, f"{path}.{name}")
    for name in shape.required_members:
        member = members.get(name)
        if member is None or member.serialization.get("xmlAttribute"):
            continue
        if _element_name(name, member) not in names and not _is_flat(member):
            yield f"{path}.{name} is missing"


def _is_flat(shape: Shape) -> bool:
    return isinstance(shape, ListShape) and bool(shape.serialization.get("flattened"))


def _element_name(name: str, member: Shape) -> str:
    if _is_flat(member):
        return str(
            member.member.serialization.get("name") or member.serialization.get("name", name)
        )
    return str(member.serialization.get("name", name))


def _of_value(
    shape: Shape, text: str | None, path: str, time_format: str = "iso8601"
) -> Iterator[str]:
    value, pattern = text or "", VALUES.get(shape.type_name)
    if shape.type_name == "timestamp":
        pattern = TIME_FORMATS[shape.serialization.get("timestampFormat", time_format)]
    if pattern is not None and not pattern.fullmatch(value):
        yield f"{path} is no {shape.type_name}: {value!r}"
    allowed = shape.metadata.get("enum")
    if shape.name == "ObjectVersionStorageClass":  # the model has only STANDARD; S3 shows all
        allowed = STORAGE_CLASSES
    if allowed and value and value not in UNMODELLED_VALUES.union(allowed):
        yield f"{path} is none of its values: {value!r}"


def _parse(body: bytes) -> ElementTree.Element:
    return ElementTree.fromstring(body)  # noqa: S314 (our own answer)


def _local(element: ElementTree.Element) -> str:
    return element.tag.rpartition("}")[2]
