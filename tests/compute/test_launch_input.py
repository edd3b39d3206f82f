"""SSH keys and user data as people paste and save them."""

import json
from base64 import b64encode

import pytest

from atoll.errors import OperatorError
from compute.cli.servers.inputs import PortRange, parse_disk_gib, parse_ports, read_user_data
from compute.cli.servers.keys import read_key
from compute.cli.servers.login import host_keys_in, user_in
from compute.ec2.key_pairs import read_public_key
from compute.metadata.first_boot import CRLF_HINT, FirstBoot
from compute.service import key_pairs
from compute.service.public_keys import read_public_keys
from tests.compute.nova import nova
from tests.compute.test_metadata import KEY, Guest

KIND, BLOB, _ = KEY.split()
PASTED = [
    f"{KIND}\xa0{BLOB} me",
    f"{KIND}\xa0{BLOB}\xa0me",
    f"{KIND} {BLOB}\u202fme",
    f"\xa0{KEY}\n",
    f"\u200b{KIND}\u2003{BLOB[:9]}\xad{BLOB[9:]} me",
]
SCRIPT = "#!/bin/sh\necho é\n"


@pytest.mark.parametrize("text", PASTED)
def test_ec2_repairs_spaces(text):
    assert read_public_key(text.encode()) == KEY


def test_a_no_break_space_in_latin_1():
    assert read_public_keys(PASTED[1].encode("latin-1")) == [KEY]


def test_a_comment_is_not_changed():
    assert read_public_keys(f"{KEY}\xa0too".encode()) == [f"{KEY}\xa0too"]


@pytest.mark.parametrize("junk", ["é", "…", '"', "\\"])
def test_a_key_that_openssh_refuses_is_refused(junk):
    with pytest.raises(ValueError, match="not a complete"):
        read_public_keys(f"{KIND} {BLOB[:8]}{junk}{BLOB[8:]}".encode())


@pytest.mark.slow
async def test_nova_repairs_spaces_and_names_line_ends(tmp_path):
    async with nova(tmp_path) as cloud:
        for number, text in enumerate([*PASTED, f"{KEY}\xa0\n"]):
            body = {"keypair": {"name": f"k{number}", "public_key": text}}
            created = await cloud.alice.do("POST", "os-keypairs", body, 200)
            assert created["keypair"]["public_key"] == KEY
        await cloud.simulate()
        script = b64encode(SCRIPT.replace("\n", "\r\n").encode()).decode()
        server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image().id, user_data=script)
        await cloud.alice.becomes(server_id, "ACTIVE")
        report = json.dumps({"state": "failed", "step": "user-data", "exit_code": 127})
        await Guest(cloud, server_id).ask("/openstack/latest/first_boot", "POST", report)
        fault = (await cloud.alice.get(f"servers/{server_id}"))["fault"]["message"]
        assert "exit code 127. The user data has Windows line ends (CRLF)" in fault


@pytest.mark.parametrize(
    ("user_data", "is_named"),
    [
        (b"#!/bin/sh\nls\r\n", True),
        (b"Content-Type: text/x-shellscript\r\n\r\n#!/bin/sh\r\nls\r\n", True),
        (b"Content-Type: text/x-shellscript\r\n\r\n#!/bin/sh\nls\n\r\n", False),
        (b"#cloud-config\r\nruncmd: [false]\r\n", False),  # YAML allows them
        (SCRIPT.encode(), False),
    ],
)
def test_line_ends_are_named_only_where_they_matter(user_data, is_named):
    assert (FirstBoot(state="failed").explained(user_data).message == CRLF_HINT) == is_named
    assert FirstBoot(state="done").explained(user_data).message == ""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_launch_converts_user_data_from_windows(tmp_path, encoding):
    path, remarks = tmp_path / "boot.sh", []
    path.write_bytes(SCRIPT.replace("\n", "\r\n").encode(encoding))
    assert read_user_data(path, remarks.append) == SCRIPT.encode()
    assert len(remarks) == 1


def test_other_user_data_is_not_changed(tmp_path):
    path, remarks = tmp_path / "boot.sh", []
    for data in (b"#!/bin/sh\nexit\n\xff\r\n", b"\x1f\x8b\r\n", b"\n#!/bin/sh\n"):
        path.write_bytes(data)
        assert read_user_data(path, remarks.append) == data
    assert remarks == [
        f"{path} does not begin with #! or #cloud-config, so cloud-init will ignore it."
    ]


def test_a_key_is_read_from_either_file(tmp_path):
    private, public = key_pairs.generate("ed25519")
    (tmp_path / "key").write_text(private)
    key = read_key(tmp_path / "key")
    (tmp_path / "key.pub").write_text(public)
    assert read_key(tmp_path / "key.pub") == key
    assert public.startswith(key.public)


def test_ports_and_sizes():
    assert parse_ports("80, 1-9/UDP") == [PortRange(80, 80), PortRange(1, 9, "udp")]
    assert [parse_disk_gib(text) for text in ("4", "4G", "4 GiB", "1TB")] == [4, 4, 4, 1024]
    for parse, texts in ((parse_ports, "0 65536 9-1 http 80,"), (parse_disk_gib, "0 1.5G 500M")):
        for text in texts.split():
            with pytest.raises(OperatorError):
                parse(text)


def test_the_console_log_has_the_user_and_the_latest_host_keys():
    block = "-----BEGIN SSH HOST KEY KEYS-----\r\n{}\r\n-----END SSH HOST KEY KEYS-----\r\n"
    log = block.format("ssh-rsa AAAAold") + block.format(f"[  9.1] cloud-init[4]: {KEY}")
    assert host_keys_in(log) == [f"{KIND} {BLOB}"]
    assert host_keys_in(KEY) == []
    assert (
        user_in("ci-info: ++Authorized keys from /home/a/.ssh/keys for user debian+++") == "debian"
    )
