"""Policies that are restricted to a class of devices stay so through every change of the rings."""

import json
import os
from dataclasses import replace

import pytest

from atoll.errors import RefusedError
from atoll.world.media import describe_disk, is_rotational
from ring import RingInputError
from storage.model.policies import Policies, PolicyError, first_policies, parse_policy
from storage.node.planning import edit_devices, plan_change
from storage.node.policy_changes import with_policies
from storage.placement.device_classes import choose_classes, class_of, meta_with
from storage.placement.first_rings import check_classes
from storage.placement.out_marks import mark_out
from storage.placement.rings import open_rings
from storage.placement.rings_file import Stage
from tests.storage.fleet.fleet_samples import CLUSTER_ID, NOW_HOURS, add, begin, first_rings


def changed(rings, edit=lambda _: None):
    file = begin(rings, edit).file
    return open_rings(replace(file, stage=Stage.REST, rings=file.other, other={}), "test")


def holders(rings, name):
    return {device for row in rings.by_name[name].rows for device in row}


def with_policy(rings, policies):
    return changed(with_policies(rings, policies, "cd" * 16, NOW_HOURS))


@pytest.fixture
def rings():
    """Devices 0 to 2 are SSDs and 3 to 5 hard disks; policy 1 has two copies on hard disks."""

    def classify(builder):
        for number in range(6):
            builder.set_meta(number, meta_with("ssd" if number < 3 else "hdd"))

    rings = changed(first_rings(6), classify)
    return with_policy(rings, rings.policies.adding(parse_policy("cold=2,devices=hdd")))


def test_a_restricted_policy_uses_only_its_class_also_for_handoffs(rings):
    assert holders(rings, "objects-1") == {3, 4, 5}
    assert holders(rings, "objects-0") == set(range(6))
    ring = rings.by_name["objects-1"]
    assert {one.id for part in range(16) for one in ring.handoffs(part)} <= {3, 4, 5}
    assert [(class_of(one), one.weight) for one in rings.devices.values()][2:4] == [
        ("ssd", 100),
        ("hdd", 100),
    ]


@pytest.mark.parametrize(
    ("edit", "expected"),
    [
        (lambda builder: add(builder, 6), {3, 4, 5}),
        (lambda builder: (add(builder, 6), builder.set_meta(6, "class=hdd")), {3, 4, 5, 6}),
        (lambda builder: builder.set_weight(0, 500), {3, 4, 5}),
        (lambda builder: builder.remove_device(0), {3, 4, 5}),
        (lambda builder: builder.remove_device(3), {4, 5}),
        (lambda builder: builder.set_meta(0, "class=hdd"), {0, 3, 4, 5}),
        (lambda builder: builder.set_meta(5, "class=ssd"), {3, 4}),
    ],
)
def test_every_change_respects_the_class(rings, edit, expected):
    assert holders(changed(rings, edit), "objects-1") == expected


def test_restricting_a_policy_moves_one_copy_in_each_change_and_can_be_undone(rings):
    first = rings.policies[0]
    rings = with_policies(
        rings, rings.policies.replacing(replace(first, device_class="ssd")), "", NOW_HOURS
    )
    for _ in range(3):
        before, rings = rings.by_name["objects-0"], changed(rings)
        after = rings.by_name["objects-0"]
        for part in range(16):
            assert (
                len(
                    {one.id for one in after.primaries(part)}
                    - {one.id for one in before.primaries(part)}
                )
                <= 1
            )
        assert rings.is_unfinished == (holders(rings, "objects-0") != {0, 1, 2})
    assert holders(rings, "objects-0") == {0, 1, 2}
    rings = with_policy(rings, rings.policies.replacing(first))
    assert holders(rings, "objects-0") == set(range(6))


def test_automatic_repair_uses_only_devices_of_the_class(rings):
    def repair(*dead):
        edit = edit_devices(dict.fromkeys(dead, mark_out))
        plan = plan_change(rings, CLUSTER_ID, edit, NOW_HOURS, dead=dead)
        return {one.device for one in plan.arrivals if one.ring == "objects-1"}

    assert repair(3) == {4, 5}
    assert repair(0) == set()
    with pytest.raises(RingInputError, match="needs 2 devices of class hdd; there are 1"):
        repair(3, 4)


def test_too_few_devices_of_the_class_are_refused(rings):
    message = r"policy cold \(replicated:2\) needs 2 devices of class hdd; there are 1"
    with pytest.raises(RingInputError, match=message):
        begin(rings, lambda builder: (builder.remove_device(3), builder.set_weight(4, 0)))
    with pytest.raises(RingInputError, match="needs 6 devices of class ssd; there are 3"):
        with_policy(rings, rings.policies.adding(parse_policy("wide=ec:4+2,devices=ssd")))
    with pytest.raises(RefusedError, match=message):
        check_classes(rings.policies, ["ssd", "hdd", ""])
    with pytest.raises(PolicyError, match="device class 'tape': must be ssd or hdd"):
        parse_policy("3,devices=tape")


def test_the_file_keeps_format_1_until_a_class_is_used():
    plain = json.loads(first_policies(["3"]).dump())
    assert plain["format_version"] == 1
    assert "device_class" not in plain["policies"][0]
    policies = first_policies(["3,devices=ssd"])
    assert json.loads(policies.dump())["format_version"] == 2
    assert Policies.load(policies.dump()) == policies


def test_classes_are_given_once_or_for_each_device(tmp_path):
    assert choose_classes(["hdd"], [tmp_path] * 2) == ("hdd", "hdd")
    assert choose_classes(["ssd", "hdd"], [tmp_path] * 2) == ("ssd", "hdd")
    with pytest.raises(RefusedError, match="2 device classes were given for 3 devices"):
        choose_classes(["ssd", "hdd"], [tmp_path] * 3)


@pytest.mark.parametrize(("flag", "expected"), [("1\n", True), ("0\n", False)])
def test_the_kind_of_disk_is_read_for_a_partition(tmp_path, flag, expected):
    assert is_rotational(tmp_path, tmp_path) is None
    for folder in ("sda/queue", "sda/sda1"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "sda/queue/rotational").write_text(flag)
    (tmp_path / "sda/sda1/partition").write_text("1\n")
    number = tmp_path.stat().st_dev
    (tmp_path / f"{os.major(number)}:{os.minor(number)}").symlink_to("sda/sda1")
    assert is_rotational(tmp_path / "not" / "yet", tmp_path) is expected
    assert describe_disk(tmp_path, tmp_path) == {"disk": "/dev/sda"}
    (tmp_path / "sda/device").mkdir()
    (tmp_path / "sda/device/model").write_text("Disk 4000  \n")
    assert describe_disk(tmp_path, tmp_path)["model"] == "Disk 4000"


def test_listings_move_to_a_class_stay_there_and_can_be_spread_again(rings):
    rings = with_policy(rings, rings.policies.with_listing_class("ssd"))
    while rings.is_unfinished:
        rings = changed(rings)
    rings = with_policy(rings, rings.policies.adding(parse_policy("more=2")))
    rings = changed(rings, lambda builder: add(builder, 6))
    assert holders(rings, "containers") == {0, 1, 2}
    assert holders(rings, "objects-0") == set(range(7))
    with pytest.raises(RingInputError, match=r"listings .* needs 3 devices of class ssd"):
        changed(rings, lambda builder: builder.remove_device(0))
    rings = with_policy(rings, rings.policies.with_listing_class(""))
    assert holders(rings, "containers") == set(range(7))
