"""Reads and writes the XML of AWS's APIs, by default S3's. The reader is safe for any input.

The reader uses expat without the dangerous features of XML: it refuses document types, entities and
processing instructions as soon as they begin, and limits size, depth and number of elements. The
result is a small tree without namespaces.

The writer takes nested pairs of names and contents. Long listings use `rows` instead, which is
faster because it fills one template per entry.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias
from xml.parsers import expat

NAMESPACE: Final = "http://s3.amazonaws.com/doc/2006-03-01/"
CONTROL_NAMESPACE: Final = "http://awss3control.amazonaws.com/doc/2018-08-20/"
_NAMESPACES: Final = frozenset(
    (
        "",
        NAMESPACE.rstrip("/"),
        CONTROL_NAMESPACE.rstrip("/"),
        "http://doc.s3.amazonaws.com/2006-03-01",
    )
)
"""The namespaces of documents that are accepted. The API reference uses both in its examples."""

INSTANCE_NAMESPACE: Final = "http://www.w3.org/2001/XMLSchema-instance"
DECLARATION: Final = '<?xml version="1.0" encoding="UTF-8"?>\n'


class XmlError(Exception):
    """The reader does not accept a document. Its sender is at fault.

    The API answers with MalformedXML.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class XmlLimits:
    """The limits for a document.

    Attributes:
        size_bytes_max: size of the document.
        depth_max: depth of nested elements.
        elements_max: number of elements. S3's longest document lists 10,000 parts, each with a
            number, an entity tag and a checksum.
    """

    size_bytes_max: int = 4 << 20
    depth_max: int = 16
    elements_max: int = 60_000


class Element:
    """A parsed element.

    Attributes:
        name: its name without the namespace.
        attributes: name → value; for xsi:type only the local name is used.
        children: in order.
        text: its whole text, as sent; only white space if there are children.
    """

    __slots__ = ("attributes", "children", "name", "text")

    def __init__(self, name: str, attributes: dict[str, str]) -> None:
        self.name = name
        self.attributes = attributes
        self.children: list[Element] = []
        self.text = ""

    def __iter__(self) -> Iterator[Element]:
        return iter(self.children)

    def find(self, name: str) -> Element | None:
        """Return the first child with a name, or None."""
        for child in self.children:
            if child.name == name:
                return child
        return None

    def all(self, name: str) -> list[Element]:
        """Return all children with a name."""
        return [child for child in self.children if child.name == name]

    def value(self, name: str) -> str | None:
        """Return the text of the first child with a name, or None if there is none."""
        child = self.find(name)
        return None if child is None else child.text


class _Reader:
    """Builds the tree from the events of expat."""

    def __init__(self, limits: XmlLimits) -> None:
        self.root: Element | None = None
        self._limits = limits
        self._path: list[Element] = []
        self._elements = 0
        parser = expat.ParserCreate(namespace_separator=" ")
        parser.buffer_text = True
        parser.buffer_size = 1 << 16
        parser.StartElementHandler = self._start
        parser.EndElementHandler = self._end
        parser.CharacterDataHandler = self._text
        parser.StartDoctypeDeclHandler = self._refuse
        parser.EntityDeclHandler = self._refuse
        parser.ProcessingInstructionHandler = self._refuse
        parser.SkippedEntityHandler = self._refuse
        self.parser = parser

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        self._elements += 1
        if self._elements > self._limits.elements_max:
            raise XmlError("too many elements")
        if len(self._path) >= self._limits.depth_max:
            raise XmlError("elements nested too deeply")
        namespace, _, local = name.rpartition(" ")
        if namespace.rstrip("/") not in _NAMESPACES:
            raise XmlError(f"unknown namespace {namespace}")
        if attributes:
            attributes = {key.rpartition(" ")[2]: value for key, value in attributes.items()}
        element = Element(local, attributes)
        if self._path:
            self._path[-1].children.append(element)
        else:
            self.root = element
        self._path.append(element)

    def _end(self, _name: str) -> None:
        element = self._path.pop()
        if element.children and element.text and not element.text.isspace():
            raise XmlError(f"text between the elements of {element.name}")

    def _text(self, text: str) -> None:
        self._path[-1].text += text

    def _refuse(self, *_event: object) -> None:
        raise XmlError("document types, entities and processing instructions are not allowed")


def parse(data: bytes, root: str, limits: XmlLimits | None = None) -> Element:
    """Parse a document.

    Args:
        data: the document; UTF-8 unless it says otherwise.
        root: required name of the outermost element.
        limits: limits for the document.

    Raises:
        XmlError: the document is malformed, has another namespace or root element, exceeds a limit,
            or contains a feature that this reader refuses.
    """
    limits = limits or _DEFAULT_LIMITS
    if len(data) > limits.size_bytes_max:
        raise XmlError("document too large")
    found = _read(data, limits)
    if found.name != root:
        raise XmlError(f"the document is not a {root}")
    return found


def _read(data: bytes, limits: XmlLimits) -> Element:
    reader = _Reader(limits)
    try:
        reader.parser.Parse(data, True)
    except (expat.ExpatError, ValueError, LookupError) as error:  # LookupError: an unknown encoding
        raise XmlError(str(error)) from error
    finally:
        del reader.parser  # its handlers form a cycle that would keep the whole tree
    if reader.root is None:
        raise XmlError("the document is empty")
    return reader.root


_DEFAULT_LIMITS: Final = XmlLimits()


class Fragment(str):
    """Complete XML, which the writer does not escape."""

    __slots__ = ()


Content: TypeAlias = str | int | bool | Iterable[tuple[str, "Content"]] | None
"""The content of an element.

It is text, a number, a boolean, child elements as pairs of name and content, or a `Fragment`. An
element with None is left out. One with "" or () is empty.
"""


def document(root: str, content: Content, *, namespace: str = NAMESPACE) -> bytes:
    """Return a complete document.

    Args:
        root: name of the outermost element.
        content: its content.
        namespace: the document's namespace; errors have none.
    """
    attributes = {"xmlns": namespace} if namespace else {}
    return (DECLARATION + element(root, content, attributes)).encode(errors="replace")


def rewrite(data: bytes) -> bytes:
    """Return a stored document in this writer's format.

    The stored one may have any encoding, and either of the two namespaces.
    """
    root = _read(data, _DEFAULT_LIMITS)
    return document(root.name, content_of(root))


def content_of(element: Element) -> Content:
    """Return an element's content in the form for the writer. Attributes are left out."""
    if not element.children:
        return element.text
    return [(child.name, content_of(child)) for child in element]


def element(name: str, content: Content, attributes: Mapping[str, str] | None = None) -> Fragment:
    """Return an element; empty text if its content is None."""
    if content is None:
        return Fragment()
    start = name
    for key, value in (attributes or {}).items():
        start += f' {key}="{escape(value)}"'
    inner = _inner(content)
    return Fragment(f"<{start}>{inner}</{name}>" if inner else f"<{start}/>")


def _inner(content: Content) -> str:
    if isinstance(content, Fragment):
        return content
    if isinstance(content, str):
        return escape(content)
    if isinstance(content, bool):
        return "true" if content else "false"
    if isinstance(content, int):
        return str(content)
    return "".join([element(name, inner) for name, inner in content or ()])


def rows(name: str, columns: Mapping[str, Sequence[str]]) -> Fragment:
    """Return many elements with the same children, fast.

    Args:
        name: the name of each element.
        columns: name of a child → its contents, one for each element. The contents must already be
            XML, escaped with `escape_all` if necessary.
    """
    fields = "".join(f"<{field}>%s</{field}>" for field in columns)
    fill = f"<{name}>{fields}</{name}>".__mod__
    return Fragment("".join(map(fill, zip(*columns.values(), strict=True))))


_has_markup: Final = re.compile('[&<>"]').search
_CONTROL: Final = re.compile("[\x00-\x08\x0b-\x1f\ufffe\uffff]")


def escape(text: str) -> str:
    """Escape text for use in elements or quoted attributes.

    Characters that XML 1.0 forbids become character references nevertheless, as in S3. So do
    carriage returns, because parsers would convert them to line feeds.
    """
    if _has_markup(text):
        text = text.replace("&", "&amp;").replace("<", "&lt;")
        text = text.replace(">", "&gt;").replace('"', "&quot;")
    return _CONTROL.sub(_character_reference, text) if _CONTROL.search(text) else text


def _character_reference(match: re.Match[str]) -> str:
    return f"&#x{ord(match[0]):x};"


def escape_all(texts: Sequence[str]) -> Sequence[str]:
    """Escape many texts. If none needs a change, this takes only one scan of all of them."""
    joined = "".join(texts)
    if not _has_markup(joined) and not _CONTROL.search(joined):
        return texts
    return [escape(text) for text in texts]


_is_url_safe: Final = re.compile(r"[A-Za-z0-9_.*/-]*").fullmatch
_URL_CODES: Final = [
    "+" if byte == ord(" ") else character if _is_url_safe(character) else f"%{byte:02X}"
    for byte, character in enumerate(map(chr, range(256)))
]


def url_encode(text: str) -> str:
    """Encode text for `encoding-type=url`: like a form's value, but slashes stay unchanged."""
    if _is_url_safe(text):
        return text
    return text.encode().decode("latin-1").translate(_URL_CODES)


def url_encode_all(texts: Sequence[str]) -> Sequence[str]:
    """Encode many texts for `encoding-type=url`."""
    if _is_url_safe("".join(texts)):
        return texts
    return [url_encode(text) for text in texts]
