"""The trees of documents that guests read, as OpenStack and as EC2 have them.

https://docs.openstack.org/nova/latest/user/metadata.html,
https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/instancedata-data-categories.html
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from compute.clients.networks import Port
from compute.metadata.first_boot import HOOK
from compute.metadata.network_data import network_data

DOMAIN = "novalocal"
OPENSTACK = (
    *("2012-08-10", "2013-04-04", "2013-10-17", "2015-10-15", "2016-06-30", "2016-10-06"),
    *("2017-02-22", "2018-08-27", "latest"),
)
EC2 = ("1.0", "2007-01-19", "2007-12-15", "2008-09-01", "2009-04-04", "latest")
"""Versions. All of them have all that there is: clients read what they know."""
_EC2_ID_DIGITS = 17


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """What guests are told of a server.

    Attributes:
        name: that its user gave it.
        project_id: whose it is.
        zone: its availability zone.
        flavor: name of its size.
        image_id: that it was made from, if any.
        launch_index: which of those it is that were made together.
        reservation_id: of those.
        metadata: what its user said of it.
        key_name: of the key that opens it, if any.
        public_key: itself.
        host_name: what it is to call itself.
        ports: its interfaces, in their order.
        devices: those of its disks and interfaces that have a tag, as Nova describes them.
        user_data: what its user wants done.
        files: that it is to have, by path.
        password: that it posted, encrypted for its user.
        admin_password: that it is to set; only a config drive tells it.
    """

    id: str
    name: str
    project_id: str
    zone: str
    flavor: str
    image_id: str
    launch_index: int
    reservation_id: str
    metadata: Mapping[str, str]
    key_name: str
    public_key: str
    host_name: str
    ports: Sequence[Port] = ()
    devices: Sequence[Mapping[str, object]] = ()
    user_data: bytes = b""
    files: Mapping[str, bytes] = field(default_factory=dict)
    password: str = ""
    admin_password: str = ""


def served(facts: Facts) -> dict[str, bytes]:
    """Return all documents of a server by their paths, which begin without a slash."""
    openstack = _openstack(replace(facts, admin_password=""))
    openstack["password"] = facts.password.encode()
    ec2 = {f"meta-data/{path}": text.encode() for path, text in _ec2(facts).items()}
    if facts.user_data:
        ec2["user-data"] = facts.user_data
    return {
        "": "\n".join(EC2).encode(),
        "openstack": "\n".join(OPENSTACK).encode(),
        **_below([f"openstack/{version}" for version in OPENSTACK], openstack),
        **_below(EC2, ec2),
        **_contents(facts),
    }


def on_drive(facts: Facts) -> dict[str, bytes]:
    """Return the files of a server's config drive, by their paths."""
    flat = {name: text for name, text in _ec2(facts).items() if "/" not in name}
    flat.pop("public-keys", None)
    return {
        **_below([f"openstack/{version}" for version in OPENSTACK], _openstack(facts)),
        "ec2/latest/meta-data.json": json.dumps(flat).encode(),
        **({"ec2/latest/user-data": facts.user_data} if facts.user_data else {}),
        **_contents(facts),
    }


def look_up(found: Mapping[str, bytes], path: str) -> bytes | None:
    """Return the document at a path, or the names of what is below it; None for nothing."""
    path = re.sub("/+", "/", path).strip("/")
    if path in found:
        return found[path]
    rest = (one.removeprefix(f"{path}/") for one in found if one.startswith(f"{path}/"))
    names = {name: slash for name, slash, _ in (one.partition("/") for one in rest)}
    return "\n".join(f"{name}{slash}" for name, slash in names.items()).encode() or None


def ec2_id(kind: str, id_: str) -> str:
    """Return an id as EC2 writes it: "i-0123456789abcdef0"."""
    return f"{kind}-{id_.replace('-', '')[:_EC2_ID_DIGITS]}"


def _below(folders: Sequence[str], documents: Mapping[str, bytes]) -> dict[str, bytes]:
    return {f"{folder}/{name}": one for folder in folders for name, one in documents.items()}


def _contents(facts: Facts) -> dict[str, bytes]:
    numbered = enumerate(facts.files.values())
    return {f"openstack/content/{number:04}": content for number, content in numbered}


def _full_name(facts: Facts) -> str:
    return facts.host_name if "." in facts.host_name else f"{facts.host_name}.{DOMAIN}"


def _openstack(facts: Facts) -> dict[str, bytes]:
    told = {
        "uuid": facts.id,
        "name": facts.name,
        "hostname": _full_name(facts),
        "availability_zone": facts.zone,
        "launch_index": facts.launch_index,
        "project_id": facts.project_id,
        "meta": dict(facts.metadata),
        "devices": list(facts.devices),
    }
    if facts.public_key:
        kind = "x509" if facts.public_key.startswith("-----BEGIN CERTIFICATE") else "ssh"
        told["public_keys"] = {facts.key_name: facts.public_key}
        told["keys"] = [{"name": facts.key_name, "type": kind, "data": facts.public_key}]
    if facts.files:
        told["files"] = [
            {"path": path, "content_path": content.removeprefix("openstack")}
            for path, content in zip(facts.files, _contents(facts), strict=True)
        ]
    if facts.admin_password:
        told["admin_pass"] = facts.admin_password
    documents = {
        "meta_data.json": told,
        "network_data.json": network_data(facts.ports),
        "vendor_data.json": {"cloud-init": HOOK},
        "vendor_data2.json": {},
    }
    found = {name: json.dumps(document).encode() for name, document in documents.items()}
    return found | ({"user_data": facts.user_data} if facts.user_data else {})


def _ec2(facts: Facts) -> dict[str, str]:
    name = _full_name(facts)
    addresses = [one for port in facts.ports for one in port.addresses if "." in one.ip]
    groups = [group for port in facts.ports for group in port.groups.values()]
    told = {
        "ami-id": ec2_id("ami", facts.image_id) if facts.image_id else "",
        "ami-launch-index": str(facts.launch_index),
        "block-device-mapping/ami": "vda",
        "block-device-mapping/root": "/dev/vda",
        "hostname": name,
        "instance-action": "none",
        "instance-id": ec2_id("i", facts.id),
        "instance-type": facts.flavor,
        "local-hostname": name,
        "local-ipv4": next((one.ip for one in addresses if not one.is_floating), ""),
        "placement/availability-zone": facts.zone,
        "public-hostname": name,
        "public-ipv4": next((one.ip for one in addresses if one.is_floating), ""),
        "reservation-id": facts.reservation_id,
        "security-groups": "\n".join(dict.fromkeys(groups)),
    }
    if facts.public_key:
        told["public-keys"] = f"0={facts.key_name}"
        told["public-keys/0/openssh-key"] = facts.public_key
    return told
