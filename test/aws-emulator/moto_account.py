"""What the bed asks moto behind AWS's back, and names and addresses as the bed needs them. A test double, nothing more."""

import bisect
import itertools
import json
import os
from datetime import datetime, timedelta, timezone

from moto.autoscaling.models import autoscaling_backends
from moto.core import DEFAULT_ACCOUNT_ID as account
from moto.ec2.models import ec2_backends
from moto.ec2.models.instances import Instance
from moto.ec2.models.subnets import Subnet
from moto.elb.models import elb_backends
from moto.elbv2.models import elbv2_backends
from moto.iam import models as iam_models
from moto.moto_server.werkzeug_app import DomainDispatcherApplication
from moto.route53.models import route53_backends
from moto.s3.models import FakeDeleteMarker, S3Backend, s3_backends
from moto_scaling import scaling
from moto_stacks import publish_debian
from werkzeug.wrappers import Request, Response

# Machines have one bridge, whatever their subnets are.
if network := os.environ.get("MACHINE_NETWORK"):
    addresses = itertools.cycle(f"{network.rsplit('.', 1)[0]}.{last}" for last in range(10, 250))
    Subnet.get_available_subnet_ip = lambda self, instance: next(addresses)
    # So does the operator, who must never be sent to the real addresses that moto makes up.
    Instance.public_ip = Instance.public_ip_address = property(lambda self: self.private_ip)

iam_models.SERVICE_NAME_CONVERSION.update(
    {"ec2-instance-connect": "Ec2InstanceConnect", "elasticloadbalancing": "ElasticLoadBalancing", "spot": "EC2Spot"}
)

list_objects_v2 = S3Backend.list_objects_v2


def list_one_page(self, bucket, prefix, delimiter, continuation_token, start_after, max_keys):
    """moto would load every object of the bucket for each page."""
    if delimiter:
        return list_objects_v2(self, bucket, prefix, delimiter, continuation_token, start_after, max_keys)
    names = sorted(name for name in list(dict.keys(bucket.keys)) if name.startswith(prefix or ""))
    after = bytes.fromhex(continuation_token).decode() if continuation_token else start_after or ""
    keys = (bucket.keys.get(name) for name in names[bisect.bisect_right(names, after) :])
    page = list(itertools.islice((key for key in keys if key and not isinstance(key, FakeDeleteMarker)), max_keys + 1))
    if len(page) <= max_keys:
        return page, False, None
    return page[:-1], True, page[-2].name.encode().hex()


S3Backend.list_objects_v2 = list_one_page


def document(policy):
    return json.loads(policy) if isinstance(policy, str) else policy


def policies_of(holder):
    managed = [policy.versions[-1].document for policy in holder.managed_policies.values()]
    return [document(policy) for policy in [*holder.policies.values(), *managed]]


def tags_of(resource):
    return {tag["key"]: tag["value"] for tag in resource.get_tags()}


def instance_facts(instance, groups, iam):
    tags = tags_of(instance)
    # An instance that a test started beside another one gets what that one's group has.
    group = getattr(instance, "autoscaling_group", None) or next(
        (one for one in groups if "Name" in tags and group_tags(one).get("Name") == tags["Name"]), None
    )
    data = group.ec2_launch_template.get_version(group.launch_template_version).data if group else {}
    profile = data.get("IamInstanceProfile", {}).get("Arn")
    roles = [role for one in iam.instance_profiles.values() if one.arn == profile for role in one.roles]
    return {
        "id": instance.id,
        "address": instance.private_ip,
        "zone": instance.ec2_backend.get_subnet(instance.subnet_id).availability_zone,
        "type": instance.instance_type,
        "tags": tags,
        "userData": str(instance.user_data or ""),
        "group": group.name if group else "",
        "securityGroups": [id for card in data.get("NetworkInterfaces", []) for id in card.get("Groups", [])],
        "policies": [policy for role in roles for policy in policies_of(role)],
    }


def group_tags(group):
    return {tag.get("Key", tag.get("key")): tag.get("Value", tag.get("value")) for tag in group.tags}


def rule_facts(rule):
    return {
        "protocol": str(rule.ip_protocol),
        "from": rule.from_port,
        "to": rule.to_port,
        "range": (rule.ip_range or {}).get("CidrIp"),
        "group": (rule.source_group or {}).get("GroupId"),
    }


def controller_tags(region):
    ec2, elb, elbv2 = (backends[account][region] for backends in (ec2_backends, elb_backends, elbv2_backends))
    snapshots = [one for one in list(ec2.snapshots.values()) if one.owner_id == account]
    return {
        **{one.id: tags_of(one) for one in [*ec2.describe_security_groups(), *snapshots]},
        **{one.name: dict(one.tags) for one in list(elb.load_balancers.values())},
        **{arn: dict(tags) for arn, tags in list(elbv2.tagging_service.tags.items())},
    }


def facts(region):
    ec2, iam = ec2_backends[account][region], iam_models.iam_backends[account]["aws"]
    groups = list(autoscaling_backends[account][region].autoscaling_groups.values())
    running = [instance for instance in ec2.all_instances() if instance.state == "running"]
    return {
        "instances": [instance_facts(one, groups, iam) for one in running],
        "volumes": [
            {
                "id": volume.id,
                "sizeGib": int(volume.size),
                "tags": tags_of(volume),
                "createdAt": volume.create_time,
                "instance": volume.attachment.instance.id if volume.attachment else "",
                "device": volume.attachment.device if volume.attachment else "",
            }
            for volume in list(ec2.volumes.values())
        ],
        "groups": [{"name": group.name, "tags": group_tags(group)} for group in groups],
        "securityGroups": [
            {"id": one.id, "description": one.description, "rules": [rule_facts(rule) for rule in one.ingress_rules]}
            for one in ec2.describe_security_groups()
        ],
        "balancers": [
            {"name": one.dns_name, "isPublic": one.scheme != "internal", "securityGroups": one.security_groups or []}
            for one in list(elbv2_backends[account][region].load_balancers.values())
        ],
        "tags": controller_tags(region),
        "records": {
            record.name.rstrip("."): record.records[0]
            for zone in route53_backends[account]["aws"].zones.values()
            for record in zone.rrsets
            if record.type == "CNAME"
        },
        "users": {name: policies_of(user) for name, user in iam.users.items()},
    }


def add_backups(bucket, folder, days, record):
    """Four backups an hour of each etcd. Over HTTP, 90 days would take minutes."""
    s3, now = s3_backends[account]["aws"], datetime.now(timezone.utc).replace(microsecond=0)
    for quarter, etcd in itertools.product(range(1, int(days * 96) + 1), ["main", "events"]):
        at = now - timedelta(minutes=15 * quarter)
        id = f"{etcd}-{at:%Y%m%dt%H%M%S}z"
        text = json.dumps({**record, "id": id, "etcd": etcd, "takenAt": f"{at:%Y-%m-%dT%H:%M:%S}.000Z"})
        for ending, body in [("db", "hello"), ("state", "{}"), ("json", text)]:
            s3.put_object(bucket, f"{folder}{record['uuid']}/{id}.{ending}", body.encode(), disable_notification=True)
    return {}


dispatch = DomainDispatcherApplication.__call__


def dispatch_or_answer(self, environ, start_response):
    actions = {"/bed/facts": facts, "/bed/backups": add_backups, "/bed/debian": publish_debian, "/bed/scaling": scaling}
    action = actions.get(environ.get("PATH_INFO"))
    if not action:
        return dispatch(self, environ, start_response)
    answer = json.dumps(action(**json.loads(Request(environ).data)), default=lambda time: f"{time.isoformat()}Z")
    return Response(answer)(environ, start_response)


DomainDispatcherApplication.__call__ = dispatch_or_answer


infer_host = DomainDispatcherApplication.infer_service_region_host


def infer_host_or_s3(self, environ, path):
    """Only S3 gets requests without a signature. moto would send those for `.well-known` to Cognito."""
    return infer_host(self, environ, path) if environ.get("HTTP_AUTHORIZATION") else None


DomainDispatcherApplication.infer_service_region_host = infer_host_or_s3
