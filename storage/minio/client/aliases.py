"""The stores that `mc` knows by name, from its variables and its configuration file."""

from __future__ import annotations

import json
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from atoll.aws.s3_client import S3Endpoint
from atoll.data_folder import DEFAULT_FOLDER
from atoll.errors import OperatorError
from atoll.world import DiskError, real_world
from storage.buckets.connection import local_endpoint, remote_endpoint

LOCAL: Final = "local"
"""Unless it is defined, this alias is the container's own store."""
_NAME: Final = re.compile(r"[A-Za-z][\w-]*", re.ASCII)
_HOST_VARIABLE: Final = re.compile(r"(https?://)([^:]+):(.+)@([^@]+)")


@dataclass(frozen=True, slots=True)
class Aliases:
    """The aliases in a folder's `config.json`, which has the format of MinIO's client.

    Attributes:
        is_insecure: whether the user asked not to verify certificates.
    """

    folder: Path
    variables: Mapping[str, str]
    is_insecure: bool = False

    def find(self, name: str) -> S3Endpoint:
        """Return an alias's store; raises `OperatorError`."""
        if text := self.variables.get(f"MC_HOST_{name}"):
            if not (match := _HOST_VARIABLE.fullmatch(text)):
                raise OperatorError(
                    f"MC_HOST_{name} must be http[s]://ACCESS_KEY:SECRET@HOST[:PORT]"
                )
            return self.endpoint(match[1] + match[4], match[2], match[3])
        alias = self._read()["aliases"].get(name, {})
        if alias.get("accessKey"):
            return self.endpoint(
                alias.get("url", ""), alias["accessKey"], alias.get("secretKey", "")
            )
        if name == LOCAL:
            return local_endpoint(Path(self.variables.get("ATOLL_DATA", DEFAULT_FOLDER)))
        raise OperatorError(
            f"there is no alias {name!r}, and this mc does not work on local files; "
            "run: mc alias set NAME URL ACCESS_KEY SECRET"
        )

    def endpoint(self, url: str, access_key: str, secret: str) -> S3Endpoint:
        """Return a store that has no alias yet; raises `OperatorError`."""
        if not (access_key and secret):
            raise OperatorError("an alias needs an access key and its secret")
        key = {"AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret}
        endpoint = remote_endpoint(url, key)
        if not self.is_insecure:
            return endpoint
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        return replace(endpoint, tls=tls)

    def save(self, name: str, endpoint: S3Endpoint) -> None:
        """Add or replace an alias; raises `OperatorError`."""
        if not _NAME.fullmatch(name):
            raise OperatorError(f"{name!r} must be a letter, followed by letters, digits, _ or -")
        keys = {"accessKey": endpoint.access_key, "secretKey": endpoint.secret}
        disk = real_world().disk
        try:
            self.folder.mkdir(0o700, parents=True, exist_ok=True)
            with disk.locked(self.folder):  # a health check may set an alias beside an init script
                config = self._read()
                alias = {"url": endpoint.url, **keys, "api": "s3v4", "path": "auto"}
                config["aliases"][name] = alias
                disk.replace(self.folder / "config.json", json.dumps(config, indent=2).encode())
        except (OSError, DiskError) as error:
            raise OperatorError(
                f"cannot write to {self.folder} ({error}); set MC_CONFIG_DIR, or use the "
                f"alias {LOCAL}"
            ) from error

    def _read(self) -> dict[str, Any]:
        path = self.folder / "config.json"
        try:
            config = dict(json.loads(path.read_bytes()))
            return config | {
                "aliases": {name: dict(one) for name, one in config["aliases"].items()}
            }
        except FileNotFoundError:
            return {"version": "10", "aliases": {}}
        except json.JSONDecodeError as error:
            raise OperatorError(f"{path} is not JSON: {error}") from error
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise OperatorError(f"{path} is not a configuration of mc") from error
