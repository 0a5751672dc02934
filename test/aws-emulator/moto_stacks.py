"""What moto's CloudFormation lacks for the stack of a cluster. A test double, nothing more."""

import json
import random
import string

from moto.autoscaling.models import FakeAutoScalingGroup, autoscaling_backends
from moto.cloudformation.parsing import ResourceMap
from moto.core import DEFAULT_ACCOUNT_ID
from moto.ec2.models import EC2Backend, ec2_backends
from moto.ec2.models.launch_templates import LaunchTemplateVersion
from moto.ec2.models.nat_gateways import NatGateway
from moto.elbv2.models import FakeLoadBalancer, elbv2_backends
from moto.ssm.models import SimpleSystemManagerBackend


def create_load_balancer(cls, name, definition, account_id, region, **kwargs):
    """moto ignores the scheme's default and the tags."""
    properties = definition["Properties"]
    balancer = elbv2_backends[account_id][region].create_load_balancer(
        name,
        properties.get("SecurityGroups", []),
        properties.get("Subnets"),
        scheme=properties.get("Scheme", "internet-facing"),
        loadbalancer_type=properties.get("Type", "application"),
        tags=properties.get("Tags"),
    )
    # CloudFormation names a load balancer after its logical ID, and the name in DNS keeps the capitals.
    suffix = "".join(random.choices(string.ascii_letters, k=12))
    balancer.dns_name = f"holdfa-Holdf-{suffix}-{random.getrandbits(64):016x}.elb.{region}.amazonaws.com"
    return balancer


FakeLoadBalancer.create_from_cloudformation_json = classmethod(create_load_balancer)


def update_group(cls, original_resource, new_resource_name, cloudformation_json, account_id, region_name):
    """moto would delete the group with its machines, and create it anew."""
    properties = cloudformation_json["Properties"]

    def number(key):
        return int(properties[key]) if key in properties else None

    backend = autoscaling_backends[account_id][region_name]
    return backend.update_auto_scaling_group(
        original_resource.name,
        properties.get("AvailabilityZones", []),
        number("DesiredCapacity"),
        number("MaxSize"),
        number("MinSize"),
        None,
        properties.get("LaunchTemplate", {}),
        ",".join(properties.get("VPCZoneIdentifier", [])) or None,
        number("HealthCheckGracePeriod"),
        properties.get("HealthCheckType"),
        mixed_instances_policy=properties.get("MixedInstancesPolicy"),
    )


FakeAutoScalingGroup.update_from_cloudformation_json = classmethod(update_group)


def security_groups_of(version):
    """moto overlooks those of a launch template's network interfaces."""
    cards = version.data.get("NetworkInterfaces", [])
    return [*version.data.get("SecurityGroups", []), *(id for card in cards for id in card.get("Groups", []))]


LaunchTemplateVersion.security_groups = property(security_groups_of)


create_subnet_association = EC2Backend.create_subnet_association


def associate_in_table(self, route_table_id, subnet_id):
    """moto keeps a stack's associations out of their route tables, so every subnet would look private."""
    self.associate_route_table(route_table_id, subnet_id=subnet_id)
    return create_subnet_association(self, route_table_id, subnet_id)


EC2Backend.create_subnet_association = associate_in_table


def delete_nat_gateway(cls, name, definition, account_id, region):
    backend = ec2_backends[account_id][region]
    gateway = backend.nat_gateways.get(name)
    if gateway:
        gateway.state = "deleted"
        # moto deletes in any order, so the interface may have gone with its network.
        backend.enis.pop(gateway._eni.id, None)


NatGateway.delete_from_cloudformation_json = classmethod(delete_nat_gateway)

build_resource_diff = ResourceMap.build_resource_diff


def with_users_of_templates(self, other, parameters=None):
    """Groups name the latest version of their launch template, so they change with it."""
    found = build_resource_diff(self, other, parameters)
    resources = other["Resources"]
    templates = [name for name in found["Modify"] if resources[name]["Type"] == "AWS::EC2::LaunchTemplate"]
    for name, resource in resources.items():
        if resource["Type"] != "AWS::AutoScaling::AutoScalingGroup" or name in found["Modify"] + found["Add"]:
            continue
        if any(f'"{template}"' in json.dumps(resource) for template in templates):
            found["Modify"].append(name)
    return found


ResourceMap.build_resource_diff = with_users_of_templates

update = ResourceMap.update


def update_and_forget(self, template, parameters=None):
    """moto remembers the resources that an update removes, and would never create them again."""
    removed = set(self._resource_json_map) - set(template["Resources"])
    update(self, template, parameters)
    for name in removed:
        self._parsed_resources.pop(name, None)


ResourceMap.update = update_and_forget

delete_vpc = EC2Backend.delete_vpc


def delete_vpc_with_the_rest(self, vpc_id):
    """moto forgets some resources of a stack when it deletes it, and then refuses to delete their network."""
    if not self.describe_subnets(filters={"vpc-id": vpc_id}):
        for table in [one for one in self.route_tables.values() if one.vpc_id == vpc_id]:
            if not table.main_association_id:
                self.route_tables.pop(table.id)
        for gateway in [one for one in self.internet_gateways.values() if one.vpc and one.vpc.id == vpc_id]:
            self.internet_gateways.pop(gateway.id)
        for endpoint in [one for one in self.vpc_end_points.values() if one.vpc_id == vpc_id]:
            self.vpc_end_points.pop(endpoint.id)
        for card in [one for one in self.enis.values() if one.subnet.vpc_id == vpc_id]:
            self.enis.pop(card.id)
    return delete_vpc(self, vpc_id)


EC2Backend.delete_vpc = delete_vpc_with_the_rest


latest = {}


def publish_debian(region, architecture="x86_64"):
    """Debian's public parameters lead to a new image from now on."""
    image = ec2_backends[DEFAULT_ACCOUNT_ID][region].register_image("debian-13")
    image.root_device_name, image.architecture = "/dev/xvda", architecture
    latest[region, architecture] = image.id
    return image.id


class Image:
    """A public parameter with an image's ID."""

    def __init__(self, region, name):
        architecture = "arm64" if name.endswith("arm64") else "x86_64"
        self.value = latest.get((region, architecture)) or publish_debian(region, architecture)

    def response_object(self, *_):
        return {"Value": self.value}


get_parameter = SimpleSystemManagerBackend.get_parameter


def get_parameter_of_debian(self, name):
    """moto knows Amazon's public parameters, and not those of others."""
    return Image(self.region_name, name) if name.startswith("/aws/service/debian/") else get_parameter(self, name)


SimpleSystemManagerBackend.get_parameter = get_parameter_of_debian
