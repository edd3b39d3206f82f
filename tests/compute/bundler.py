"""Makes bundles as euca-bundle-image does: by programs that share no code with their reader."""

import hashlib
import subprocess
from collections.abc import Callable
from pathlib import Path

MANIFEST = "disk.manifest.xml"
KEY, IV = "00112233445566778899aabbccddeeff", "0f1e2d3c4b5a69788796a5b4c3d2e1f0"


def run(*words: str | Path, data: bytes = b"") -> bytes:
    """Return what a program makes of some bytes."""
    return subprocess.run(words, input=data, capture_output=True, check=True).stdout


def sha1(data: bytes) -> str:
    return hashlib.sha1(data, usedforsecurity=False).hexdigest()


def encrypted(secret: str, certificate: Path) -> str:
    """Return a key as a manifest has it."""
    words = ("openssl", "pkeyutl", "-encrypt", "-certin", "-inkey", certificate)
    return run(*words, "-pkeyopt", "rsa_padding_mode:pkcs1", data=secret.encode()).hex()


def bundle(
    disk: Path,
    certificate: Path,
    *tar_flags: str,
    part_size_bytes: int = 10 * 2**20,
    archive_as: Callable[[bytes], bytes] = bytes,
    cipher_as: Callable[[bytes], bytes] = bytes,
) -> dict[str, bytes]:
    """Return the files of a bundle. The two functions may spoil it before its digests are taken."""
    archive = archive_as(run("tar", "-c", *tar_flags, "-C", disk.parent, disk.name))
    packed = run("gzip", "-1", data=archive)
    whole = cipher_as(run("openssl", "enc", "-aes-128-cbc", "-K", KEY, "-iv", IV, data=packed))
    parts = {
        f"disk.part.{index}": whole[at : at + part_size_bytes]
        for index, at in enumerate(range(0, len(whole), part_size_bytes))
    }
    listed = "\n".join(
        f'<part index="{index}"><filename>{name}</filename>'
        f'<digest algorithm="SHA1">{sha1(data)}</digest></part>'
        for index, (name, data) in enumerate(parts.items())
    )
    manifest = f"""<?xml version="1.0" encoding="UTF-8"?>
<manifest>
<version>2007-10-10</version>
<machine_configuration><architecture>x86_64</architecture></machine_configuration>
<image>
<name>{disk.name}</name><user>000000000000</user><type>machine</type>
<digest algorithm="SHA1">{sha1(archive)}</digest>
<size>{disk.stat().st_size}</size><bundled_size>{len(whole)}</bundled_size>
<ec2_encrypted_key algorithm="AES-128-CBC">{encrypted(KEY, certificate)}</ec2_encrypted_key>
<user_encrypted_key algorithm="AES-128-CBC"/>
<ec2_encrypted_iv>{encrypted(IV, certificate)}</ec2_encrypted_iv>
<user_encrypted_iv/>
<parts count="{len(parts)}">
{listed}
</parts>
</image>
<signature/>
</manifest>
"""
    return {**parts, MANIFEST: manifest.encode()}
