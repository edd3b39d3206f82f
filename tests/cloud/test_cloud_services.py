"""One flow of each service in a real cloud without agents, which needs no root and no QEMU."""

import random
from datetime import UTC, datetime
from urllib.request import Request, urlopen

import pytest

from tests.cloud.running_cloud import PATIENCE_S, wait_for
from tests.tiers import needs
from tests.volume.volume_cloud import VolumeCloud

pytestmark = pytest.mark.smoke

FLAGS = (
    *("--services", "identity,image,network,volume,compute,metering,orchestration"),
    *("--workers", "1", "--set", "control.listen=127.0.0.1:0", "--set", "control.agents=false"),
)
TEMPLATE = """
heat_template_version: 2021-04-16
resources:
  network: {type: OS::Neutron::Net}
  subnet:
    type: OS::Neutron::Subnet
    properties: {network: {get_resource: network}, cidr: 10.9.8.0/24, name: stacked}
  flavor: {type: OS::Nova::Flavor, properties: {ram: 96, vcpus: 1, name: stacked}}
  volume_type: {type: OS::Cinder::VolumeType, properties: {name: stacked}}
"""
LISTS = {"network": "v2.0/subnets", "compute": "flavors", "block-storage": "types"}


@pytest.fixture(scope="module")
@needs("process")
def cloud(tmp_path_factory):
    cloud = VolumeCloud(tmp_path_factory.mktemp("services") / "data")
    try:
        cloud.start(*FLAGS)
        cloud.log_in()
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []


def test_an_image_is_downloaded_as_it_was_uploaded(cloud):
    content = random.Random(0).randbytes(3 << 20)
    url = f"{cloud.urls['image']}/v2/images/{cloud.image(content)}/file"
    with urlopen(Request(url, headers=cloud.headers), timeout=PATIENCE_S) as response:
        assert response.read() == content


def test_a_stack_creates_and_deletes_resources_of_three_services(cloud):
    def services_with_a_resource():
        listed = {kind: cloud.do("GET", path, kind=kind) for kind, path in LISTS.items()}
        return {kind for kind, rows in listed.items() if "stacked" in [row["name"] for row in rows]}

    def stacks():
        return cloud.do("GET", "stacks", kind="orchestration")

    body = {"stack_name": "all", "template": TEMPLATE}
    stack = cloud.do("POST", "stacks", body, "orchestration")
    wait_for(lambda: stacks()[0]["stack_status"] != "CREATE_IN_PROGRESS")
    assert stacks()[0]["stack_status"] == "CREATE_COMPLETE", stacks()
    assert services_with_a_resource() == LISTS.keys()
    cloud.do("DELETE", f"stacks/all/{stack['id']}", kind="orchestration")
    wait_for(lambda: not stacks())
    assert not services_with_a_resource()


def test_measures_are_aggregated(cloud):
    policy = {"name": "hourly", "definition": [{"granularity": "1h", "points": 5}]}
    cloud.do("POST", "v1/archive_policy", policy, "metric")
    metric = cloud.do("POST", "v1/metric", {"archive_policy_name": "hourly"}, "metric")
    path = f"v1/metric/{metric['id']}/measures"
    now = datetime.now(UTC).replace(minute=0, second=0, microsecond=0)
    measures = [{"timestamp": now.replace(second=n).isoformat(), "value": n} for n in (1, 3)]
    cloud.do("POST", path, measures, "metric")
    assert cloud.do("GET", f"{path}?refresh=true", kind="metric") == [[now.isoformat(), 3600, 2]]
