"""moto's server with rules of AWS that it lacks and that our code relies on. A test double, nothing more."""

import hashlib
import json
import os
import sys
import threading

import moto_account  # noqa: F401
import moto_stacks  # noqa: F401
from moto.autoscaling.models import AutoScalingBackend
from moto.autoscaling.responses import AutoScalingResponse
from moto.core.responses import ActionResult
from moto.ec2.exceptions import EC2ClientError, VolumeInUseError
from moto.ec2.responses.elastic_block_store import ElasticBlockStore
from moto.ec2.responses.vpcs import VPCs
from moto.ec2instanceconnect.responses import Ec2InstanceConnectResponse
from moto.elb.models import FakeHealthCheck, LoadBalancer
from moto.s3.exceptions import S3ClientError
from moto.s3.responses import S3Response

# S3 compares and writes in one step; moto's threads would interleave.
one_at_a_time = threading.RLock()
put_object = S3Response.put_object


def put_object_atomically(self):
    sent = self.headers.get("x-amz-content-sha256", "")
    if len(sent) == 64 and sent != hashlib.sha256(self.raw_body).hexdigest():
        raise DamagedContent()
    with one_at_a_time:
        return put_object(self)


class DamagedContent(S3ClientError):
    def __init__(self):
        super().__init__("XAmzContentSHA256Mismatch", "The provided header does not match what was computed.")


S3Response.put_object = put_object_atomically

# A volume goes to one running instance, in its own zone, under a free name.
attach_volume = ElasticBlockStore.attach_volume


def attach_volume_as_ec2_does(self):
    volume_id, instance_id = self._get_param("VolumeId"), self._get_param("InstanceId")
    device = self._get_param("Device")
    with one_at_a_time:
        volume = self.ec2_backend.get_volume(volume_id)
        instance = self.ec2_backend.get_instance(instance_id)
        if instance.state not in ("running", "stopped"):
            raise EC2ClientError("IncorrectState", f"Instance '{instance_id}' is not 'running'.")
        if volume.attachment:
            raise VolumeInUseError(volume_id, volume.attachment.instance.id)
        if volume.zone and volume.zone.name != zone_of(self.ec2_backend, instance):
            raise EC2ClientError("InvalidVolume.ZoneMismatch", f"'{volume_id}' is in another zone than '{instance_id}'")
        if device in instance.block_device_mapping:
            raise EC2ClientError("InvalidParameterValue", f"{device} is already in use")
        return attach_volume(self)


def zone_of(backend, instance):
    if instance.subnet_id:
        return backend.get_subnet(instance.subnet_id).availability_zone
    return instance._placement.zone


ElasticBlockStore.attach_volume = attach_volume_as_ec2_does

create_volume = ElasticBlockStore.create_volume
created = {}


def create_volume_once(self):
    """The same token again returns the same volume."""
    token = self._get_param("ClientToken")
    with one_at_a_time:
        if not token or token not in created:
            created[token] = create_volume(self)
        return created[token]


ElasticBlockStore.create_volume = create_volume_once

# A new classic load balancer has a health check. The cloud controller crashes on one without.
classic_balancer = LoadBalancer.__init__


def with_health_check(self, *args, **kwargs):
    classic_balancer(self, *args, **kwargs)
    if self.listeners:
        target = f"TCP:{self.listeners[0].instance_port}"
        self.health_check = FakeHealthCheck(
            timeout=5, healthy_threshold=10, unhealthy_threshold=2, interval=30, target=target
        )


LoadBalancer.__init__ = with_health_check

# How an operator reaches machines over SSH. The servers behind these names run beside moto.


def describe_instance_connect_endpoints(self):
    entrance = {"InstanceConnectEndpointId": "eice-12345678", "DnsName": os.environ.get("SSH_ENTRANCE")}
    return ActionResult({"InstanceConnectEndpoints": [entrance] if entrance["DnsName"] else []})


VPCs.describe_instance_connect_endpoints = describe_instance_connect_endpoints

send_ssh_public_key = Ec2InstanceConnectResponse.send_ssh_public_key


def send_ssh_public_key_and_tell(self):
    asked = json.loads(self.body)
    tell(f"SSH-KEY {asked['InstanceId']} {asked['InstanceOSUser']} {asked['SSHPublicKey']}")
    return send_ssh_public_key(self)


Ec2InstanceConnectResponse.send_ssh_public_key = send_ssh_public_key_and_tell

# A group that ends an instance waits for its hook first.


def complete_lifecycle_action(self):
    ended = [self._get_param("InstanceId")]
    self.autoscaling_backend.elbv2_backend.notify_terminate_instances(ended)
    self.autoscaling_backend.ec2_backend.terminate_instances(ended)
    self.autoscaling_backend.notify_terminate_instances(ended)
    return ActionResult({})


AutoScalingResponse.complete_lifecycle_action = complete_lifecycle_action
AutoScalingResponse.record_lifecycle_action_heartbeat = lambda self: ActionResult({})

# A group registers a successor with its load balancer.
notify_terminate_instances = AutoScalingBackend.notify_terminate_instances


def replace_and_register(self, instance_ids):
    notify_terminate_instances(self, instance_ids)
    for name in list(self.autoscaling_groups):
        self.update_attached_target_groups(name)


AutoScalingBackend.notify_terminate_instances = replace_and_register

# It also takes the instances that it ends out of there.
terminate_instance = AutoScalingBackend.terminate_instance


def terminate_and_deregister(self, instance_id, should_decrement):
    self.elbv2_backend.notify_terminate_instances([instance_id])
    return terminate_instance(self, instance_id, should_decrement)


AutoScalingBackend.terminate_instance = terminate_and_deregister


def tell(line):
    # In one piece: requests run side by side.
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    from moto.server import main

    main(sys.argv[1:])
