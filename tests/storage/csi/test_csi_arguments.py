"""What the controller refuses before it calls the API, and how it translates names."""

import pytest

from storage.csi.arguments import name_for
from storage.csi.controller import Controller
from storage.csi.errors import CsiError
from storage.csi.messages import message_class
from storage.volume.model import NAME

WRITER = {"mount": {}, "access_mode": {"value": 1}}


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"name": ""}, "name is required"),
        ({"volume_capabilities": [{}]}, "block or mount"),
        ({"volume_capabilities": [WRITER | {"access_mode": {"value": 5}}]}, "ReadWriteOnce"),
        ({"volume_capabilities": [WRITER | {"mount": {"fs_type": "ntfs"}}]}, "ext4 or xfs"),
        ({"parameters": [{"key": "encrypt", "value": "true"}]}, "unknown parameter"),
        ({"parameters": [{"key": "encrypted", "value": "maybe"}]}, "true or false"),
        ({"capacity_range": {"required_bytes": -1}}, "negative"),
        ({"capacity_range": {"required_bytes": 4097, "limit_bytes": 5000}}, "needs 8192"),
    ],
)
async def test_a_bad_request_creates_nothing(fields, reason):
    fields = {"name": "disk", "volume_capabilities": [WRITER]} | fields
    with pytest.raises(CsiError, match=reason):
        await Controller(None).create_volume(message_class("CreateVolumeRequest")(**fields))


def test_any_text_gets_a_valid_name_of_its_own():
    texts = ["pvc-1", "", "..", "../a", "a@b", "a/b", "-a", "ä", "a" * 127, "a" * 128]
    names = set(map(name_for, texts))
    assert len(names) == len(texts)
    assert all(map(NAME.fullmatch, names))
    assert "pvc-1" in names
