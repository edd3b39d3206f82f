"""Converts an OVA's descriptor ("Open Virtualization Format", DMTF DSP0243) to properties."""

from __future__ import annotations

import codecs
import re
from typing import Final, NoReturn
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat

from atoll.disk_images.sample import UnsafeImageError
from atoll.failures import InvalidError

VALUE_LENGTH_MAX: Final = 255
DEPTH_MAX: Final = 64
ELEMENTS_MAX: Final = 50_000
_QUADRATIC_CODECS: Final = ("punycode", "idna")
_TEXTS: Final = {
    "ovf_name": "VirtualSystem/Name",
    "ovf_os": "OperatingSystemSection/Description",
    "ovf_product": "ProductSection/Product",
    "ovf_vendor": "ProductSection/Vendor",
    "ovf_version": "ProductSection/Version",
    "ovf_annotation": "AnnotationSection/Annotation",
}
_PROCESSOR, _MEMORY = "3", "4"
"""Resource types of CIM."""
_ENCODING: Final = re.compile(rb"""<\?xml[^>]*encoding=["']([\w.-]+)""")
_POWERS: Final = {"byte": 0, "kilobytes": 10, "megabytes": 20, "gigabytes": 30, "": 20}


def read_description(data: bytes) -> dict[str, str]:
    """Return the properties of the machine that an OVF document describes.

    Raises:
        InvalidError: the document is invalid, or refers to files outside its archive.
    """
    root = _parse(data)
    for file in root.iterfind("References/File"):
        if re.search(r"^/|://|\.\./", href := file.get("href", "")):
            raise UnsafeImageError(f"The OVA's description refers to {href[:100]!r}, outside it.")
    if root.find(".//Disk[@parentRef]") is not None:
        raise UnsafeImageError("The OVA's disk has a parent; flatten it before you upload it.")
    properties = {name: root.findtext(f".//{path}", "").strip() for name, path in _TEXTS.items()}
    for system in root.iter("VirtualSystem"):
        properties["ovf_name"] = properties["ovf_name"] or system.get("id", "")
    for item in root.iterfind(".//VirtualHardwareSection/Item"):
        kind = item.findtext("ResourceType", "").strip()
        amount = item.findtext("VirtualQuantity", "").strip()
        if not re.fullmatch(r"[0-9]{1,18}", amount):
            continue
        if kind == _PROCESSOR:
            properties.setdefault("ovf_vcpus", amount)
        elif kind == _MEMORY and (power := _power(item)) is not None:
            properties.setdefault("ovf_memory_mib", str(int(amount) << power >> 20))
    uefi = (".//Config[@key='firmware'][@value='efi']", ".//Firmware[@type='EFI']")
    if any(root.find(path) is not None for path in uefi):  # VMware's and VirtualBox's markers
        properties["hw_firmware_type"] = "uefi"
    return {name: value[:VALUE_LENGTH_MAX] for name, value in properties.items() if value}


def _power(item: Element) -> int | None:
    """Return the unit of memory as a power of two."""
    unit = "".join(item.findtext("AllocationUnits", "").lower().split())
    match = re.fullmatch(r"byte\*2\^([0-9]{1,2})", unit)
    return int(match[1]) if match else _POWERS.get(unit)


def _parse(data: bytes) -> Element:
    """Parse a document and drop its namespaces, which differ between versions and vendors."""
    depth = count = 0

    def local(name: str) -> str:
        return name.rpartition(":")[2]

    def refuse(*_: object) -> NoReturn:
        raise UnsafeImageError("The OVA's description has a DOCTYPE, which may name other files.")

    def start(name: str, attributes: dict[str, str]) -> None:
        nonlocal depth, count
        depth, count = depth + 1, count + 1
        if depth > DEPTH_MAX:
            raise InvalidError(f"The OVA's description is more than {DEPTH_MAX} levels deep.")
        if count > ELEMENTS_MAX:
            raise InvalidError(f"The OVA's description has more than {ELEMENTS_MAX} elements.")
        builder.start(local(name), {local(key): value for key, value in attributes.items()})

    def end(name: str) -> None:
        nonlocal depth
        depth -= 1
        builder.end(local(name))

    builder, parser = TreeBuilder(), expat.ParserCreate()
    parser.StartDoctypeDeclHandler = refuse
    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.CharacterDataHandler = builder.data
    try:
        declared = _ENCODING.match(data := data.lstrip())  # expat lacks the East Asian encodings
        if declared and codecs.lookup(declared[1].decode()).name in _QUADRATIC_CODECS:
            raise LookupError(f"{declared[1][:20].decode()} is not a character set")
        parser.Parse(data.decode(declared[1].decode()) if declared else data, True)
    except (expat.ExpatError, LookupError, ValueError) as error:
        raise InvalidError(f"The OVA's description is not valid XML: {error}.") from error
    return builder.close()
