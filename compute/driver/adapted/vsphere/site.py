"""`DIR/compute/vsphere.toml`: which ESXi host an agent stands for, and how the two are joined."""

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
    """An ESXi host.

    Attributes:
        server: its name or address, or that of its vCenter.
        port: of HTTPS there.
        trust: PEM file of the authority that signed its certificate; by default the system's.
        host: its name in the inventory; only needed where there are several.
        datastore: as which it has mounted the folder of guests.
        switch: its standard switch whose uplink leads to `trunk`.
        trunk: this machine's interface that carries the VLANs.
        vlans: the first and the last that nothing else uses; each port takes one.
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
    """Return what a file says.

    Raises:
        OperatorError: it is missing or wrong.
    """
    try:
        return Site.model_validate(parse_toml(read_file(files, path, _SIZE_BYTES_MAX)))
    except FileNotFoundError as error:
        raise OperatorError(f"{path}: missing; see docs/reference/hypervisors.md") from error
    except ValidationError as error:  # whose own text would show the password
        wrong = "; ".join(f"{one['loc'][0]}: {one['msg']}" for one in error.errors())
        raise OperatorError(f"{path}: {wrong}") from None
    except (DiskError, ValueError) as error:
        raise OperatorError(f"{path}: {error}") from error
