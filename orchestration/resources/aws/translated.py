"""Five AWS::EC2 types as Heat has them: implemented by OpenStack's types, with OpenStack's ids.

Stacks of Heat's API and of earlier releases use these. See `registry.resolve`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from atoll.failures import ConflictError
from orchestration.resources.cinder import Volume, VolumeAttachment, check_growth
from orchestration.resources.interfaces import interfaces_of
from orchestration.resources.marks import find_tagged
from orchestration.resources.properties import (
    INTEGER,
    LIST,
    MAP,
    UNCERTAIN,
    Property,
    read_properties,
)
from orchestration.resources.resource_type import Job, ResourceType
from orchestration.resources.rest import delete_if_present
from orchestration.resources.security_groups import SECURITY_GROUP
from orchestration.resources.server import Server
from orchestration.resources.user_data import decode_text

_TAGS: Final = Property(
    type=LIST,
    default=[],
    is_updatable=True,
    entries=Property(
        type=MAP, members={"Key": Property(is_required=True), "Value": Property(is_required=True)}
    ),
)


def _tags(job: Job, properties: Mapping[str, Any]) -> dict[str, Any]:
    """Convert AWS tags to a name and metadata; the tag `Name` becomes the name."""
    metadata = {one["Key"]: one["Value"] for one in properties.get("Tags", ())}
    name = metadata.pop("Name", None)
    return {"metadata": metadata, **({"name": name} if name else {})}


class Translated(ResourceType):
    """An AWS type that translates its properties and delegates to an OpenStack type.

    Attributes:
        inner: the OpenStack type.
        property_names: AWS property → inner property, for those that are only renamed.
        affects: any other updatable AWS property → the inner properties that it determines.
        attribute_names: AWS attribute → inner attribute.
    """

    inner: ResourceType
    property_names: Mapping[str, str] = {}
    affects: Mapping[str, Sequence[str]] = {"Tags": ("name", "metadata")}
    attribute_names: Mapping[str, str] = {}

    def translate(self, job: Job, properties: Mapping[str, Any]) -> dict[str, Any]:
        """Translate AWS properties into the inner type's."""
        return {
            there: properties[here]
            for here, there in self.property_names.items()
            if here in properties
        }

    def has_data(self, properties: Mapping[str, Any]) -> bool:
        """Return whether the inner type is a server or a volume."""
        return self.inner.can_snapshot

    def job(self, job: Job) -> Job:
        """Return a job with the inner type's properties."""
        properties = self._inner_properties(job, job.properties)
        if not job.former:
            return job.saying(properties, {})
        uncertain = [name for name, value in job.former.items() if value == UNCERTAIN]
        known = {name: value for name, value in job.former.items() if name not in uncertain}
        known |= {name: job[name] for name in uncertain if job[name] is not None}
        former = self._inner_properties(job, known)
        for name in uncertain:
            former |= dict.fromkeys(
                self.affects.get(name) or [self.property_names[name]], UNCERTAIN
            )
        return job.saying(properties, former)

    def _inner_properties(self, job: Job, properties: Mapping[str, Any]) -> dict[str, Any]:
        return read_properties(self.inner.properties, self.translate(job, properties))

    def _unchecked(self, job: Job) -> Job:
        """Return a job with renamed but unvalidated properties, for use in a deletion."""
        return job.saying(Translated.translate(self, job, job.properties), {})

    async def create(self, job: Job) -> str:
        """Create the resource through the inner type."""
        return await self.inner.create(self.job(job))

    async def find(self, job: Job) -> str:
        """Search for the resource through the inner type."""
        return await self.inner.find(self._unchecked(job))

    async def settle(self, job: Job) -> bool:
        """Poll the resource through the inner type."""
        return await self.inner.settle(self.job(job))

    async def update(self, job: Job) -> None:
        """Update the resource through the inner type."""
        await self.inner.update(self.job(job))

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the attributes under AWS's names."""
        attributes = await self.inner.show(self.job(job))
        return {here: attributes.get(there, "") for here, there in self.attribute_names.items()}

    async def check_health(self, job: Job) -> None:
        """Delegate to the inner type."""
        await self.inner.check_health(self._unchecked(job))

    async def suspend(self, job: Job) -> bool:
        """Delegate to the inner type."""
        return await self.inner.suspend(self._unchecked(job))

    async def resume(self, job: Job) -> bool:
        """Delegate to the inner type."""
        return await self.inner.resume(self._unchecked(job))

    async def delete(self, job: Job) -> bool:
        """Delete the resource through the inner type."""
        return await self.inner.delete(self._unchecked(job))


class Instance(Translated):
    """AWS::EC2::Instance."""

    type = "AWS::EC2::Instance"
    about = "A server."
    inner = Server()
    is_restartable = takes_creation_policy = True
    survives_failed_creation = True
    follows = Server.follows
    property_names: Mapping[str, str] = {
        "ImageId": "image",
        "InstanceType": "flavor",
        "KeyName": "key_name",
        "AvailabilityZone": "availability_zone",
    }
    affects: Mapping[str, Sequence[str]] = {
        **Translated.affects,
        "SecurityGroupIds": ("security_groups",),
    }
    properties: Mapping[str, Property] = {
        "ImageId": Property(names="image", is_required=True, about="Id or name of an image."),
        "InstanceType": Property(
            names="flavor", is_required=True, is_updatable=True, about="Id or name of a flavor."
        ),
        "KeyName": Property(names="key", about="The key pair for logging in."),
        "SubnetId": Property(names="subnet", about="The subnet that it is in."),
        "SecurityGroupIds": Property(
            type=LIST, is_updatable=True, entries=Property(names="security_group")
        ),
        "SecurityGroups": Property(type=LIST, entries=Property(names="security_group")),
        "UserData": Property(is_immutable=True, about="User data, plain or base64-encoded."),
        "AvailabilityZone": Property(about="Its availability zone."),
        "Tags": _TAGS,
    }
    attributes: Mapping[str, str] = {
        "PrivateIp": "Its first address.",
        "PublicIp": "Its floating IP, or else its first address.",
        "PrivateDnsName": "Its first address.",
        "PublicDnsName": "Its floating IP, or else its first address.",
        "AvailabilityZone": "Its availability zone.",
    }

    def translate(self, job: Job, properties: Mapping[str, Any]) -> dict[str, Any]:
        """Translate the properties into those of OS::Nova::Server."""
        groups = [*properties.get("SecurityGroupIds", ()), *properties.get("SecurityGroups", ())]
        translated = super().translate(job, properties) | _tags(job, properties)
        if groups:
            translated["security_groups"] = groups
        if "SubnetId" in properties:
            translated["networks"] = [{"subnet": properties["SubnetId"]}]
        if "UserData" in properties:
            translated["user_data"] = decode_text(properties["UserData"])
        return translated

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the instance's addresses and availability zone."""
        server = await self.inner.show(self.job(job))
        every = [one for some in server["addresses"].values() for one in some]
        private = [one["addr"] for one in every if one["OS-EXT-IPS:type"] == "fixed"] or [""]
        public = [one["addr"] for one in every if one["OS-EXT-IPS:type"] == "floating"] or private
        return {
            "PrivateIp": private[0],
            "PrivateDnsName": private[0],
            "PublicIp": public[0],
            "PublicDnsName": public[0],
            "AvailabilityZone": server["OS-EXT-AZ:availability_zone"],
        }


class AwsVolume(Translated):
    """AWS::EC2::Volume."""

    type = "AWS::EC2::Volume"
    about = "A volume."
    inner = Volume()
    survives_failed_creation = True
    property_names: Mapping[str, str] = {
        "Size": "size",
        "SnapshotId": "snapshot_id",
        "AvailabilityZone": "availability_zone",
    }
    attribute_names: Mapping[str, str] = {"VolumeId": "id"}
    properties: Mapping[str, Property] = {
        "AvailabilityZone": Property(is_immutable=True, about="Its availability zone."),
        "Size": Property(type=INTEGER, is_updatable=True, about="Its size in GiB, which can grow."),
        "SnapshotId": Property(names="snapshot", is_immutable=True, about="The source snapshot."),
        "Tags": _TAGS,
    }
    attributes: Mapping[str, str] = {"VolumeId": "Its id."}

    def translate(self, job: Job, properties: Mapping[str, Any]) -> dict[str, Any]:
        """Translate the properties into those of OS::Cinder::Volume."""
        return super().translate(job, properties) | _tags(job, properties)

    def check_update(
        self, names: Sequence[str], former: Mapping[str, Any], properties: Mapping[str, Any]
    ) -> None:
        """Reject changes of immutable properties, and a smaller size."""
        super().check_update(names, former, properties)
        check_growth("Size", former, properties)


class AwsVolumeAttachment(Translated):
    """AWS::EC2::VolumeAttachment."""

    type = "AWS::EC2::VolumeAttachment"
    about = "Attaches a volume to a server."
    inner = VolumeAttachment()
    replaces_first = True
    property_names: Mapping[str, str] = {
        "InstanceId": "instance_uuid",
        "VolumeId": "volume_id",
        "Device": "mountpoint",
    }
    properties: Mapping[str, Property] = {
        "InstanceId": Property(names="server", is_required=True, about="The server."),
        "VolumeId": Property(names="volume", is_required=True, about="The volume."),
        "Device": Property(about="The device name."),
    }


def _rule(*, is_ingress: bool) -> Property:
    other = "Source" if is_ingress else "Destination"
    return Property(
        type=LIST,
        is_updatable=True,
        entries=Property(
            type=MAP,
            members={
                "IpProtocol": Property(is_required=True),
                "FromPort": Property(type=INTEGER),
                "ToPort": Property(type=INTEGER),
                "CidrIp": Property(),
                "CidrIpv6": Property(),
                f"{other}SecurityGroupId": Property(names="security_group"),
                f"{other}SecurityGroupName": Property(names="security_group"),
                "Description": Property(),
            },
        ),
    )


class AwsSecurityGroup(Translated):
    """AWS::EC2::SecurityGroup."""

    type = "AWS::EC2::SecurityGroup"
    about = "A security group with its rules."
    inner = SECURITY_GROUP
    property_names: Mapping[str, str] = {"GroupName": "name", "GroupDescription": "description"}
    affects: Mapping[str, Sequence[str]] = {
        "SecurityGroupIngress": ("rules",),
        "SecurityGroupEgress": ("rules",),
    }
    attribute_names: Mapping[str, str] = {"GroupId": "id"}
    properties: Mapping[str, Property] = {
        "GroupName": Property(about="Its name."),
        "GroupDescription": Property(is_required=True, about="Its description."),
        "VpcId": Property(about="Has no effect: a group applies in all networks."),
        "SecurityGroupIngress": _rule(is_ingress=True),
        "SecurityGroupEgress": _rule(is_ingress=False),
    }
    attributes: Mapping[str, str] = {"GroupId": "Its id."}

    def translate(self, job: Job, properties: Mapping[str, Any]) -> dict[str, Any]:
        """Translate the properties into those of OS::Neutron::SecurityGroup."""
        rules = [
            _translate_rule("ingress", one) for one in properties.get("SecurityGroupIngress", ())
        ]
        rules += [
            _translate_rule("egress", one) for one in properties.get("SecurityGroupEgress", ())
        ]
        return {**super().translate(job, properties), "rules": rules}


def _translate_rule(direction: str, properties: Mapping[str, Any]) -> dict[str, Any]:
    protocol = str(properties["IpProtocol"]).lower()
    rule: dict[str, Any] = {"direction": direction, "description": properties.get("Description")}
    if protocol != "-1":
        rule["protocol"] = protocol
        for here, there in (("FromPort", "port_range_min"), ("ToPort", "port_range_max")):
            if properties.get(here, -1) != -1:
                rule[there] = properties[here]
    if properties.get("CidrIpv6"):
        rule |= {"ethertype": "IPv6", "remote_ip_prefix": properties["CidrIpv6"]}
    elif properties.get("CidrIp"):
        rule["remote_ip_prefix"] = properties["CidrIp"]
    group = next(
        (properties[name] for name in properties if "SecurityGroup" in name and properties[name]),
        None,
    )
    return {**rule, "remote_mode": "remote_group_id", "remote_group_id": group} if group else rule


class Eip(ResourceType):
    """AWS::EC2::EIP: a floating IP of the first external network."""

    type = "AWS::EC2::EIP"
    about = "An Elastic IP address, which is a floating IP."
    follows = ("OS::Neutron::RouterInterface", "OS::Neutron::Router")
    properties: Mapping[str, Property] = {
        "Domain": Property(
            choices=("vpc", "standard"), is_updatable=True, about="Both mean the same here."
        ),
        "InstanceId": Property(names="server", is_updatable=True, about="The instance to use."),
        "Tags": _TAGS,
    }
    attributes: Mapping[str, str] = {"AllocationId": "Its id.", "PublicIp": "The address."}

    async def create(self, job: Job) -> str:
        """Allocate a floating IP, tagged with the unique `job.mark`."""
        listed = await job.ask("network", "GET", "/v2.0/networks?router:external=true")
        if not listed["networks"]:
            raise ConflictError("There is no external network to take an address from.")
        body = {"floating_network_id": listed["networks"][0]["id"], "tags": [job.mark]}
        created = await job.ask("network", "POST", "/v2.0/floatingips", {"floatingip": body})
        return str(created["floatingip"]["id"])

    async def find(self, job: Job) -> str:
        """Search for a floating IP that is tagged with the unique `job.mark`."""
        return await find_tagged(job, "floatingips", job.project_id)

    async def settle(self, job: Job) -> bool:
        """Set the tags and the server, where the template changes them."""
        path, names = f"/v2.0/floatingips/{job.id}", self.changes(job.former, job.properties)
        if "Tags" in names:
            tags = [f"{one['Key']}={one['Value']}" for one in job["Tags"]]
            await job.ask("network", "PUT", f"{path}/tags", {"tags": [*tags, job.mark]})
        if "InstanceId" in names:
            port_id = None
            if job["InstanceId"]:
                ports = await interfaces_of(job, job["InstanceId"])
                if not ports:
                    raise ConflictError(f"The server {job['InstanceId']} has no port.")
                port_id = ports[0]["port_id"]
            await job.ask("network", "PUT", path, {"floatingip": {"port_id": port_id}})
        return True

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the floating IP's id and address."""
        address = (await job.ask("network", "GET", f"/v2.0/floatingips/{job.id}"))["floatingip"]
        return {"AllocationId": job.id, "PublicIp": address["floating_ip_address"]}

    async def delete(self, job: Job) -> bool:
        """Release the floating IP."""
        return await delete_if_present(job, "network", f"/v2.0/floatingips/{job.id}")

    def reference(self, thing_id: str, attributes: Mapping[str, Any]) -> Any:
        """Return the address, which is what `Ref` yields in AWS."""
        return attributes.get("PublicIp")


TYPES: Final = (
    Instance,
    AwsVolume,
    AwsVolumeAttachment,
    AwsSecurityGroup,
    Eip,
)
