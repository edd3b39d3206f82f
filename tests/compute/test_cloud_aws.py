"""A server in a cloud of real processes, by nothing but Amazon's own clients."""

import hashlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import boto3
import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.compute.bundler import MANIFEST, bundle

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

ROOT = Path(__file__).parents[2]
AWS = ROOT / ".venv-clients" / "aws" / "bin" / "aws"
OPENSTACK = ROOT / ".venv-clients" / "openstack" / "bin" / "openstack"
SERVICES = "identity,image,network,volume,compute,ec2"
PATIENCE_S = 120


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    settings = ("compute.accelerator=tcg", "supervisor.ready_deadline_s=300")
    flags = [word for one in settings for word in ("--set", one)]
    cloud.start("--services", SERVICES, "--workers", "1", *flags)
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


@pytest.mark.long
def test_a_server_by_aws(
    cloud: RunningCloud, tiny_image: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in cloud.credentials().items():
        monkeypatch.setenv(name, value)
    session = boto3.Session()  # the default one would keep the keys of an earlier cloud
    s3, ec2 = session.client("s3"), session.client("ec2")

    def aws(*words: str) -> Any:
        done = subprocess.run([AWS, "ec2", *words], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def state() -> str:
        (reservation,) = ec2.describe_instances()["Reservations"]
        return str(reservation["Instances"][0]["State"]["Name"])

    def image_state() -> str:
        return str(ec2.describe_images(ImageIds=[image])["Images"][0]["State"])

    s3.create_bucket(Bucket="images")
    s3.upload_file(str(tiny_image), "images", "tiny.qcow2")
    image = ec2.register_image(Name="mine", ImageLocation="images/tiny.qcow2")["ImageId"]
    wait_for(lambda: image_state() == "available", PATIENCE_S)
    made = aws("run-instances", "--image-id", image, "--instance-type", "m1.nano")
    wait_for(lambda: state() != "pending", PATIENCE_S)
    assert state() == "running"
    (process,) = (cloud.folder.root / "compute" / "guests").glob("*/pid")
    os.kill(int(process.read_text()), 0)
    aws("terminate-instances", "--instance-ids", made["Instances"][0]["InstanceId"])
    wait_for(lambda: state() == "terminated", PATIENCE_S)
    assert not process.exists()


@pytest.mark.long
def test_a_bundle_boots_though_control_was_killed(
    cloud: RunningCloud, tiny_image: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in cloud.credentials().items():
        monkeypatch.setenv(name, value)
    session = boto3.Session()  # the default one would keep the keys of an earlier cloud
    s3, ec2 = session.client("s3"), session.client("ec2")
    token = subprocess.check_output([OPENSTACK, "token", "issue", "-f", "value", "-c", "id"])
    services = os.environ["AWS_ENDPOINT_URL_EC2"].removesuffix("/ec2")

    def get(path: str) -> Any:
        asked = Request(services + path, headers={"X-Auth-Token": token.decode().strip()})
        with urlopen(asked) as answer:
            return json.load(answer)

    def in_glance() -> Any:
        return get("/image/v2/images?name=mine")["images"][0]

    def console() -> str:
        return str(ec2.get_console_output(InstanceId=server).get("Output", ""))

    disk, certificate = tmp_path / "disk.raw", tmp_path / "cloud.pem"
    subprocess.run(["qemu-img", "convert", "-O", "raw", tiny_image, disk], check=True)
    os.truncate(disk, 2**29)  # it takes long enough to be interrupted
    certificate.write_text(get("/compute/v2.1/os-certificates/bundles")["certificate"]["data"])
    s3.create_bucket(Bucket="bundles")
    for name, data in bundle(disk, certificate, "--sparse").items():
        s3.put_object(Bucket="bundles", Key=name, Body=data)
    image = ec2.register_image(Name="mine", ImageLocation=f"bundles/{MANIFEST}")["ImageId"]
    wait_for(lambda: in_glance()["status"] == "saving")
    cloud.kill("control")
    cloud.wait_until_running()
    assert in_glance()["status"] == "saving"
    patience = {"Delay": 2, "MaxAttempts": PATIENCE_S}
    ec2.get_waiter("image_available").wait(ImageIds=[image], WaiterConfig=patience)
    with disk.open("rb") as file:
        assert in_glance()["os_hash_value"] == hashlib.file_digest(file, "sha512").hexdigest()
    made = ec2.run_instances(ImageId=image, InstanceType="m1.nano", MinCount=1, MaxCount=1)
    server = made["Instances"][0]["InstanceId"]
    ec2.get_waiter("instance_running").wait(InstanceIds=[server], WaiterConfig=patience)
    wait_for(lambda: "tiny: ready" in console(), 2 * PATIENCE_S)
    ec2.terminate_instances(InstanceIds=[server])
    ec2.get_waiter("instance_terminated").wait(InstanceIds=[server], WaiterConfig=patience)
