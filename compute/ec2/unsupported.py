"""Lists of what this cloud never has. Tools ask for them before they do something else."""

from __future__ import annotations

from compute.ec2.account import Account
from compute.ec2.forms import Listed, Texts
from compute.ec2.operation import Answer, reads


class DescribeNetworkAcls(Listed):
    """Which network ACLs to show."""

    network_acl_id: Texts = ()


async def describe_network_acls(_account: Account, _asked: DescribeNetworkAcls) -> Answer:
    """Show network ACLs, of which there are none: security groups do their work."""
    return {"networkAclSet": []}


class DescribeLaunchTemplates(Listed):
    """Which launch templates to show."""

    launch_template_id: Texts = ()
    launch_template_name: Texts = ()


async def describe_launch_templates(_account: Account, _asked: DescribeLaunchTemplates) -> Answer:
    """Show launch templates, of which there are none."""
    return {"launchTemplates": []}


class DescribeVpcClassicLink(Listed):
    """Which VPCs to show."""

    vpc_id: Texts = ()


async def describe_vpc_classic_link(_account: Account, _asked: DescribeVpcClassicLink) -> Answer:
    """Show links to networks from before VPCs, of which there are none."""
    return {"vpcSet": []}


ROUTES = (
    reads(describe_network_acls, DescribeNetworkAcls),
    reads(describe_launch_templates, DescribeLaunchTemplates),
    reads(describe_vpc_classic_link, DescribeVpcClassicLink),
)
