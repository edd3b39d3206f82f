"""The production checklist's decisions; tests/cluster/test_production_page.py runs it."""

import pytest

from atoll.config import load_config
from atoll.registry import CONFIG_SECTIONS
from ring.builder import Builder
from storage.checklist import check_settings
from storage.fleet.redundancy import check_disks, check_machines, check_spare_capacity
from storage.model.policies import first_policies
from storage.placement.rings import open_rings
from storage.placement.rings_file import RingsFile
from tests.storage.fleet.fleet_samples import CLUSTER_ID, LINEAGE, NOW_HOURS, POWER

TB = 10**12


def rings_of(policy, machines, disks):
    policies, files = first_policies([policy]), {}
    for name, width in {"accounts": 3, "containers": 3, "objects-0": policies.all[0].width}.items():
        builder = Builder(POWER, width, lineage=LINEAGE)
        for number in range(machines * disks):
            zone = number // disks + 1
            builder.add_device(
                region=1, zone=zone, node=f"10.0.0.{zone}", port=1, device=f"d{number}", weight=1
            )
        builder.rebalance(1, NOW_HOURS)
        files[name] = builder.dump()
    file = RingsFile(cluster_id=CLUSTER_ID, rings=files, policies=policies.dump())
    return open_rings(file, "test")


def devices_of(machines, disks, used=0.0):
    return [
        {"device": number, "node": f"10.0.0.{number // disks}:1", "file_system": f"fs{number}"}
        | {"weight": 1, "total_bytes": TB, "available_bytes": int(TB * (1 - used))}
        for number in range(machines * disks)
    ]


@pytest.mark.parametrize(
    ("policy", "machines"), [("3", 3), ("ec:2+2", 4), ("ec:4+2", 6), ("ec:8+3", 11)]
)
def test_the_sizing_page_has_the_fewest_machines_of_each_policy(policy, machines):
    assert not check_machines(rings_of(policy, machines, 2))
    assert check_machines(rings_of(policy, machines - 1, 2))


def test_two_copies_survive_no_failure():
    assert "policy Policy-0 without a majority" in check_machines(rings_of("2", 3, 1))


@pytest.mark.parametrize(
    ("policy", "machines", "disks", "limit"), [("3", 3, 2, 0.45), ("ec:8+3", 12, 4, 0.825)]
)
def test_a_repair_must_leave_no_disk_nearly_full(policy, machines, disks, limit):
    rings = rings_of(policy, machines, disks)
    assert not check_spare_capacity(rings, devices_of(machines, disks, limit - 0.01))
    assert check_spare_capacity(rings, devices_of(machines, disks, limit + 0.01))


def test_without_a_spare_machine_for_fragments_only_a_disk_is_rebuilt():
    problem = check_spare_capacity(rings_of("ec:4+2", 6, 2), devices_of(6, 2, 0.5))
    assert "the largest disk" in problem


def test_devices_on_one_file_system_are_one_disk():
    devices = devices_of(3, 2, 0.8)
    assert not check_disks(devices)
    shared = [device | {"file_system": device["node"]} for device in devices]
    assert "devices 0, 1 on 10.0.0.0 share" in check_disks(shared)
    assert not check_spare_capacity(rings_of("3", 3, 2), shared)


def test_settings():
    config = load_config(None, sections=CONFIG_SECTIONS)
    assert dict(check_settings(config, 3)).keys() == {"node TLS", "ports", "HTTPS", "metrics"}
    changes = {"swift.storage_url": "https://a.example", "metrics.allowed_networks": ["10.0.0.1"]}
    config = config.replace("the test", changes)
    assert "control.public_url" in dict(check_settings(config, 1))["HTTPS"]
    for remedy in ({"control.public_url": "https://b.example"}, {"control.services": ["storage"]}):
        assert not list(check_settings(config.replace("the test", remedy), 1))
