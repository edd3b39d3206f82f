"""Where the image keeps its data, and which of MinIO's and Bitnami's protections it obeys."""

import json
import os

import pytest
from click.testing import CliRunner

from storage.minio import environment, resting, volumes
from storage.minio.command import server

ROOT = {"MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": "root secret"}
ANONYMOUS = f"/var/lib/docker/volumes/{'5e' * 32}/_data"
NAMED = "/var/lib/docker/volumes/app_minio/_data"


class Container:
    """The image's folders, below a path that has a space, which mountinfo escapes."""

    def __init__(self, root, monkeypatch):
        self.data, self.bitnami, self.certs = root / "data", root / "bitnami/data", root / "certs"
        self.bitnami.mkdir(parents=True)
        self._mounts, self._calls = root / "mountinfo", []
        self._mounts.write_text("1 0 0:1 / / rw shared:1 - overlay overlay rw\n")
        self.mount(self.data, ANONYMOUS)
        monkeypatch.setattr(volumes, "MOUNTS", self._mounts)
        monkeypatch.setattr(volumes, "IMAGE_FOLDER", self.data)
        monkeypatch.setattr(volumes, "BITNAMI_FOLDER", self.bitnami)
        monkeypatch.setattr(environment, "BITNAMI_CERTS", self.certs)
        monkeypatch.setattr(resting, "SHARED_MEMORY", root / "no memory")
        monkeypatch.setattr(os, "execve", lambda _, command, __: self._calls.append(command))

    def mount(self, folder, source=NAMED, kind="ext4"):
        folder.mkdir(exist_ok=True)
        target = str(folder).replace(" ", "\\040")
        with self._mounts.open("a") as file:
            file.write(f"2 1 8:1 {source} {target} rw - {kind} /dev/sda1 rw\n")

    def start(self, *arguments, **variables):
        """Return the flags and settings of `atoll up`, or None, and what was printed."""
        arguments = map(str, arguments or [self.data])
        result = CliRunner(env=ROOT | variables).invoke(server, list(arguments))
        if not self._calls:
            return None, str(result.exception)
        flags = (one.removeprefix("--set=") for one in self._calls.pop() if "=" in one)
        return dict(flag.split("=", 1) for flag in flags), result.stderr


@pytest.fixture
def container(tmp_path, monkeypatch):
    return Container(tmp_path / "a root", monkeypatch)


def create(*paths):
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()


@pytest.mark.parametrize("is_parent", [False, True])
def test_bitnamis_volume_is_used(container, is_parent):
    container.bitnami.rmdir()
    container.mount(container.bitnami.parent if is_parent else container.bitnami)
    flags, printed = container.start()
    assert (flags["--data"], printed) == (f"{container.bitnami}/.atoll", "")
    other = container.data / "other"
    assert container.start(other)[0]["--data"] == f"{other}/.atoll"


@pytest.mark.parametrize("name", ["MINIO_DATA_DIR", "MINIO_VOLUMES"])
def test_a_variable_selects_a_folder_only_on_a_volume(container, tmp_path, name):
    flags, printed = container.start(**{name: str(tmp_path / "other")})
    assert flags["--data"] == f"{container.data}/.atoll"
    assert f"{name} has no effect" in printed
    container.mount(tmp_path / "other")
    container.mount(container.bitnami)
    flags, printed = container.start(**{name: str(tmp_path / "other")})
    assert (flags["--data"], printed) == (f"{tmp_path}/other/.atoll", "")


@pytest.mark.parametrize("beside", ["nothing", ".minio.sys/format.json", ".atoll/cluster.json"])
@pytest.mark.parametrize("store", [".atoll/cluster.json", "cluster.json", ".atoll/devices/d0"])
def test_an_existing_store_is_never_hidden(container, store, beside):
    container.mount(container.bitnami)
    create(container.data / store, container.bitnami / beside)
    flags, printed = container.start()
    assert flags["--data"] == str(container.data / (".atoll" if "/" in store else ""))
    assert f"{container.bitnami} is not used" in printed
    assert ("has another store" in printed) == (beside == ".atoll/cluster.json")


def test_a_variable_does_not_bypass_the_refusal_of_minios_data(container):
    create(container.data / ".minio.sys/format.json")
    inner = container.data / "minio"  # MinIO ignored the variable, which named a path on the host
    flags, printed = container.start(MINIO_DATA_DIR=str(inner))
    assert flags is None
    assert f"{container.data} holds MinIO's data" in printed
    create(inner / ".atoll/cluster.json")
    assert container.start(MINIO_DATA_DIR=str(inner))[0]["--data"] == f"{inner}/.atoll"


@pytest.mark.parametrize("mount", [(ANONYMOUS,), ("/", "tmpfs")])
def test_a_named_volume_is_not_left_for_one_that_ends_with_the_container(container, mount):
    container.mount(container.data)
    container.mount(container.bitnami, *mount)
    flags, printed = container.start()
    assert flags["--data"] == f"{container.data}/.atoll"
    assert f"{container.bitnami} is not used" in printed
    create(container.bitnami / ".minio.sys/format.json")
    assert f"{container.bitnami} holds MinIO's data" in container.start()[1]
    (container.bitnami / ".minio.sys").rename(container.bitnami / ".atoll")
    assert container.start()[0]["--data"] == f"{container.bitnami}/.atoll"


def test_minios_data_in_bitnamis_volume_is_left_alone(container):
    container.mount(container.bitnami)
    create(container.bitnami / ".minio.sys/format.json")
    flags, printed = container.start()
    assert flags is None
    assert f"{container.bitnami} holds MinIO's data" in printed
    assert (os.listdir(container.bitnami), os.listdir(container.data)) == ([".minio.sys"], [])
    assert container.start(MINIO_DATA_DIR=str(container.data))[0]


@pytest.mark.parametrize(
    ("mount", "warning"),
    [
        ((), "not on a mounted volume"),
        ((ANONYMOUS,), "on an anonymous volume"),
        (("/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/data",), "on an emptyDir"),
        (("/", "tmpfs"), "in memory"),
        ((NAMED,), ""),
        (("/",), ""),
    ],
)
def test_data_that_ends_with_the_container_is_reported(container, tmp_path, mount, warning):
    container.mount(tmp_path / "ex")  # a prefix of the name, but no parent
    if mount:
        container.mount(tmp_path / "export", *mount)
    printed = container.start(tmp_path / "export")[1]
    assert warning in printed
    assert bool(printed) == bool(warning)


def test_https_is_obeyed_or_refused(container):
    assert "MINIO_SCHEME=https needs" in container.start(MINIO_SCHEME="https")[1]
    assert "must be http or https" in container.start(MINIO_SCHEME="tls")[1]
    create(container.certs / "public.crt", container.certs / "private.key")
    key = json.dumps(f"{container.certs}/private.key")
    assert container.start(MINIO_SCHEME="HTTPS")[0]["server.tls_key"] == key
    assert "server.tls_key" not in container.start()[0]
    container.mount(container.bitnami)
    assert container.start()[0]["server.tls_key"] == key
    assert "server.tls_key" not in container.start(MINIO_SCHEME="http")[0]


def test_only_a_folder_without_certificates_means_http(container):
    arguments = container.data, "-S", container.certs
    flags, printed = container.start(*arguments)
    assert "server.tls_key" not in flags
    assert "serving HTTP without TLS" in printed
    create(container.certs / "CAs/own.crt")
    assert "server.tls_key" not in container.start(*arguments)[0]
    create(container.certs / "tls.key")  # `atoll up` refuses the pair, which is missing
    assert "server.tls_key" in container.start(*arguments)[0]


def test_protections_are_read_from_files_too(container, tmp_path):
    (tmp_path / "origins").write_text("https://app.example, https://*.test,\n")
    (tmp_path / "no").write_text("no\n")
    flags, printed = container.start(
        MINIO_API_CORS_ALLOW_ORIGIN_FILE=f"{tmp_path}/origins", MINIO_BROWSER_FILE=f"{tmp_path}/no"
    )
    assert json.loads(flags["s3.cors_origins"]) == ["https://app.example", "https://*.test"]
    assert "control.listen" not in flags
    assert "no effect" not in printed


@pytest.mark.parametrize(
    ("name", "protective", "harmless"),
    [
        ("MINIO_KMS_AUTO_ENCRYPTION", "on", "off"),
        ("MINIO_API_ROOT_ACCESS", "0", "on"),
        ("MINIO_API_ROOT_ACCESS", "no", "yes"),
        ("MINIO_WORM", "on", "off"),
        ("MINIO_DISTRIBUTED_MODE_ENABLED", "yes", "no"),
        ("MINIO_VOLUMES", "/mnt/disk{1...4}", ""),
        ("MINIO_VOLUMES", "/mnt/a /mnt/b", ""),
        ("MINIO_POLICY_PLUGIN_URL", "http://user:hush@opa", ""),
        ("MINIO_KMS_KES_ENDPOINT", "https://kes", ""),
        ("MINIO_INTERFACE", "eth1", ""),
        ("MINIO_CONFIG_ENV_FILE", __file__, "missing.env"),
    ],
)
def test_a_missing_protection_is_refused(container, name, protective, harmless):
    flags, printed = container.start(**{name: protective})
    assert flags is None
    assert name in printed
    assert "hush" not in printed
    assert container.start(**{name: harmless})[0]
