"""Images from bundles of euca2ools, good ones and bad ones."""

import re
import tarfile
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Any

import pytest
import trio

from atoll.failures import UnavailableError
from compute.ec2 import records
from compute.ec2.images.copies import INTERRUPTED
from compute.ec2.records import Fact
from identity.service.limits import set_of_project
from tests.compute.aws import PATIENCE_S, AwsCloud, aws_cloud
from tests.compute.bundler import IV, MANIFEST, bundle, encrypted, run
from tests.identity.identity_cloud import Person

pytestmark = pytest.mark.slow

DISK = Random(1).randbytes(2**21) + bytes(2**20) + b"end"
PLACE = f"bundles/of/today/{MANIFEST}"
UNREADABLE = "cannot be decrypted and unpacked"


@dataclass
class User:
    """Somebody with a disk, and the cloud's certificate."""

    cloud: AwsCloud
    disk: Path
    certificate: Path

    def of(self, service: str) -> Person:
        return Person(self.cloud.cloud.apps[service], self.cloud.demo_person.token)

    def bundle(self, *tar_flags: str, **spoiled: Any) -> dict[str, bytes]:
        # No multiple of AES's block, so that blocks span parts.
        return bundle(self.disk, self.certificate, *tar_flags, part_size_bytes=1_500_001, **spoiled)

    async def upload(self, files: Mapping[str, bytes]) -> None:
        async def content(data: bytes) -> AsyncIterator[bytes]:
            yield data

        for name, data in files.items():
            await self.cloud.bucket.write("bundles", f"of/today/{name}", content(data))

    async def register(self, files: Mapping[str, bytes]) -> Any:
        """Return the image, once it is no longer pending."""
        await self.upload(files)
        made = await self.cloud.demo.do("register_image", Name="mine", ImageLocation=PLACE)
        with trio.fail_after(PATIENCE_S):
            while True:
                found = await self.cloud.demo.do("describe_images", ImageIds=[made["ImageId"]])
                if found["Images"][0]["State"] != "pending":
                    return found["Images"][0]
                await trio.sleep(0.02)

    async def gets_the_disk(self, files: Mapping[str, bytes]) -> None:
        image = await self.register(files)
        assert image["State"] == "available", image
        (shown,) = (await self.of("image").get("/v2/images?name=mine"))["images"]
        assert shown["disk_format"] == "raw"
        assert (await self.of("image").ask("GET", shown["file"])).body == DISK
        await self.cloud.demo.do("deregister_image", ImageId=image["ImageId"])

    async def fails(self, files: Mapping[str, bytes]) -> str:
        image = await self.register(files)
        assert image["State"] == "failed"
        return str(image["StateReason"]["Message"])

    async def refused(self, manifest: bytes, code: str = "InvalidManifest") -> str:
        await self.upload({MANIFEST: manifest})
        return await self.cloud.demo.refused(
            code, "register_image", Name="bad", ImageLocation=PLACE
        )


@pytest.fixture
async def user(tmp_path: Path) -> AsyncIterator[User]:
    async with aws_cloud(tmp_path) as cloud:
        user = User(cloud, tmp_path / "disk.raw", tmp_path / "cloud.pem")
        user.disk.write_bytes(DISK)
        shown = await user.of("compute").get("/v2.1/os-certificates/bundles")
        user.certificate.write_text(shown["certificate"]["data"])
        yield user


def with_value(manifest: bytes, name: str, value: object) -> bytes:
    """Return a manifest with another text in the first element of a name."""
    pattern = rf"(<{name}\b[^>]*>)[^<]*"
    return re.sub(pattern, rf"\g<1>{value}", manifest.decode(), count=1).encode()


@pytest.mark.long
async def test_a_bundle_becomes_its_disk(user: User, tmp_path: Path) -> None:
    root = (await user.of("compute").get("/v2.1/os-certificates/root"))["certificate"]["data"]
    (tmp_path / "root.pem").write_text(root)
    run("openssl", "verify", "-no_check_time", "-CAfile", tmp_path / "root.pem", user.certificate)
    compute = user.cloud.cloud.apps["compute"].state
    compute.bundle_key = replace(compute.bundle_key, _key=None)  # as after a restart
    files = user.bundle()
    await user.gets_the_disk(files)
    text = files[MANIFEST].decode()
    lines = text.splitlines()
    first = next(at for at, line in enumerate(lines) if 'index="0"' in line)
    lines[first : first + 2] = reversed(lines[first : first + 2])
    for saved in (text.encode("utf-8-sig"), text.encode("utf-16"), "\r\n".join(lines).encode()):
        await user.gets_the_disk({MANIFEST: saved})
    await user.gets_the_disk(user.bundle("--sparse", "--hole-detection=raw"))  # as Amazon's does


@pytest.mark.long
async def test_a_bad_manifest_is_refused(user: User, tmp_path: Path) -> None:
    good = user.bundle()[MANIFEST]
    for bad, cause in (
        (b"", "cut off"),
        (good[:-20], "cut off"),
        (good + b" " * 2**22, "more than"),
        (good.replace(b"<manifest>", b'<!DOCTYPE a [<!ENTITY a "b">]><manifest>'), "entities"),
        (good.replace(b"size>", b"length>"), "one <size>"),
        (with_value(good, "size", -1), "invalid <size>"),
        (with_value(good, "filename", "../disk.part.0"), "invalid <filename>"),
        (good.replace(b'count="2"', b'count="3"'), "parts that it counts"),
        (good.replace(b'index="1"', b'index="0"'), "parts that it counts"),
        (good.replace(b"SHA1", b"MD5"), "algorithm MD5"),
        (good.replace(b"AES-128", b"AES-256"), "algorithm AES-256-CBC"),
    ):
        assert cause in await user.refused(bad)
    for bad, cause in (
        (with_value(good, "type", "kernel"), "type kernel"),
        (with_value(good, "architecture", "armhf"), "armhf"),
        (good.replace(b"<arch", b"<ramdisk_id>ari-1</ramdisk_id><arch"), "ramdisk_id"),
    ):
        assert cause in await user.refused(bad, "UnsupportedOperation")
    other = tmp_path / "other.pem"
    files = ("-keyout", tmp_path / "other.key", "-out", other)
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=other", *files)
    keys = (encrypted(IV, other), "01" * 384, "ff" * 384, encrypted("z" * 32, user.certificate))
    (told,) = {await user.refused(with_value(good, "ec2_encrypted_key", one)) for one in keys}
    assert "not for this cloud's certificate" in told
    await user.upload({MANIFEST: good})
    _, admin = await user.cloud.person("admin", user.cloud.cloud.passwords.admin, "admin")
    told = await admin.refused("InvalidManifest", "register_image", Name="bad", ImageLocation=PLACE)
    assert "no object" in told
    await user.cloud.demo.image()  # it is still the only one


@pytest.mark.long
async def test_a_bad_bundle_fails_with_its_cause(user: User) -> None:
    files = user.bundle()
    good, first = files[MANIFEST], files["disk.part.0"]
    told = await user.fails({MANIFEST: good, "disk.part.0": first})
    assert told == "A part of the bundle is missing: of/today/disk.part.1."
    told = await user.fails({**files, "disk.part.0": bytes(2**23)})  # longer than all buffers
    assert told == "Part of/today/disk.part.0 does not match its digest in the manifest."
    assert "parts are too large" in await user.fails({"disk.part.0": bytes(12 * 2**20)})
    await user.upload(files)
    for name, value, cause in (
        ("digest", "0" * 40, "whole bundle does not match the digest"),
        ("size", len(DISK) - 1, "does not match the size"),
        ("size", 2**40, "unpacks to more"),
    ):
        assert cause in await user.fails({MANIFEST: with_value(good, name, value)})
    link, header = tarfile.TarInfo("disk"), tarfile.TarInfo("disk")
    link.type, header.type, header.size = tarfile.SYMTYPE, tarfile.XHDTYPE, 2**32
    for spoil, cause in (
        (lambda _: link.tobuf(), "plain file"),
        (lambda _: header.tobuf() + bytes(2**23), "more than one disk"),
        (lambda archive: archive + bytes(2**23), "more than one disk"),
        (lambda archive: archive[: 2**21], UNREADABLE),
    ):
        assert cause in await user.fails(user.bundle(archive_as=spoil))
    other_key = with_value(good, "ec2_encrypted_key", encrypted(IV, user.certificate))
    (told,) = {
        await user.fails({**files, MANIFEST: other_key}),
        await user.fails(user.bundle(cipher_as=lambda whole: whole[:-16] + bytes(16))),  # padding
        await user.fails(user.bundle(cipher_as=lambda whole: whole[:-1])),
        await user.fails(user.bundle(cipher_as=lambda whole: whole[:99] + whole[115:])),
    }
    assert UNREADABLE in told
    await user.cloud.cloud.identity.write(set_of_project, "image", "demo", {"image_size_total": 2})
    assert "quota" in await user.fails(files)


@pytest.mark.long
async def test_an_interrupted_registration_ends(
    user: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_facts = records.set_facts

    def crash(connection: Any, project_id: str, name: Fact, values: Any) -> None:
        if name == Fact.SOURCE:
            raise UnavailableError("The process dies.")
        set_facts(connection, project_id, name, values)

    monkeypatch.setattr(records, "set_facts", crash)
    await user.refused(user.bundle()[MANIFEST], "Unavailable")
    named = [{"Name": "name", "Values": ["bad"]}]
    (image,) = (await user.cloud.demo.do("describe_images", Filters=named))["Images"]
    assert (image["State"], image["StateReason"]["Message"]) == ("failed", INTERRUPTED)
