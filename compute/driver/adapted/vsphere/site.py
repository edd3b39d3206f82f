"""`DIR/compute/vsphere.toml`: the ESXi host that an agent manages, and how they connect."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, SecretStr, ValidationError

from atoll.errors import OperatorError
from atoll.text_files import parse_toml
from atoll.world import Disk, DiskError, read_file

FILE_NAME = "vsphere.toml"
_SIZE_BYTES_MAX = 65_536

Name = Annotated[str, Field(min_length=1)]
Vlan = Annotated[int, Field(ge=1, le=4094)]


class Site(BaseModel):
    """The configuration of one ESXi host.

    Attributes:
        server: the name or address of the host, or of its vCenter.
        port: the server's HTTPS port.
        trust: PEM file of the CA that signed the server's certificate; by default the system's CAs.
        host: the host's name in the inventory; only needed if there are several.
        datastore: the name under which the host has mounted the guests' folder.
        switch: the host's standard switch whose uplink leads to `trunk`.
        trunk: this machine's interface that carries the VLANs.
        vlans: the first and last id of an otherwise unused range; each port takes one.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)

    server: Name
    port: Annotated[int, Field(ge=1, le=65_535)] = 443
    user: Name
    password: SecretStr
    trust: str | None = None
    host: str = ""
    datastore: Name
    switch: Name = "vSwitch0"
    trunk: Name
    vlans: tuple[Vlan, Vlan]


def read_site(files: Disk, path: Path) -> Site:
    """Read and validate the configuration file.

    Raises:
        OperatorError: the file is missing or invalid.
    """
    try:
        return Site.model_validate(parse_toml(read_file(files, path, _SIZE_BYTES_MAX)))
    except FileNotFoundError as error:
        raise OperatorError(f"{path}: missing; see docs/reference/hypervisors.md") from error
    except ValidationError as error:  # its own message would show the password
        wrong = "; ".join(f"{one['loc'][0]}: {one['msg']}" for one in error.errors())
        raise OperatorError(f"{path}: {wrong}") from None
    except (DiskError, ValueError) as error:
        raise OperatorError(f"{path}: {error}") from error
