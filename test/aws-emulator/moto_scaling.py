"""How EC2 Auto Scaling chooses zones and victims, and rebalances. moto puts every instance into the first subnet.

The rules are from the Auto Scaling User Guide: "Instance distribution", "Rebalancing activities", "Default termination
policy" and "Suspend and resume a process". Where it leaves a choice, the emulator makes the worst one for volumes.
"""

import threading

from moto.autoscaling.models import AutoScalingBackend, FakeAutoScalingGroup as Group, InstanceState

lock = threading.RLock()
settings = {"launchSeconds": 0}
# Instances that a group chose to terminate.
victims = []
# By group: the zones of its instances at the last look, and the zone that last lost one.
seen, vacated = {}, {}


def scaling(**changes):
    """Changes the settings, and returns the victims since the last call."""
    settings.update(changes)
    return [victims.pop(0) for _ in list(victims)]


def zone_of(state):
    return state.availability_zone


def count_in(group, zone):
    return sum(zone_of(state) == zone for state in group.active_instances())


def has_claims(group, zone):
    return any(
        volume.zone and volume.zone.name == zone and any("/pvc/" in tag["key"] for tag in volume.get_tags())
        for volume in list(group.ec2_backend.volumes.values())
    )


launch_in_first_subnet = Group.replace_autoscaling_group_instances


def launch(group):
    """In the enabled zone with the fewest instances."""
    subnets, zones = group.vpc_zone_identifier, group.availability_zones
    zone = min(
        sorted(zones, reverse=True),
        key=lambda one: (count_in(group, one), has_claims(group, one), one == vacated.get(group.name)),
    )
    ordered = sorted(subnets.split(","), key=lambda id: group.ec2_backend.get_subnet(id).availability_zone != zone)
    group.vpc_zone_identifier, group.availability_zones = ",".join(ordered), [zone]
    try:
        launch_in_first_subnet(group, 1, group.get_propagated_tags())
        group.instance_states[-1].launch_template = {
            "LaunchTemplateId": group.ec2_launch_template.id,
            "Version": group.launch_template_version,
        }
    finally:
        group.vpc_zone_identifier, group.availability_zones = subnets, zones


def scale_in(group):
    """The oldest instance of a zone that is no longer enabled, or else of the fullest zone."""

    def rank(state):
        zone = zone_of(state)
        return zone not in group.availability_zones, count_in(group, zone), has_claims(group, zone)

    victim = max(group.active_instances(), key=rank)
    victims.append(victim.instance.id)
    group.instance_states.remove(victim)
    group.ec2_backend.terminate_instances([victim.instance.id])


def needs_rebalancing(group):
    counts = [count_in(group, zone) for zone in group.availability_zones]
    is_uneven = max(counts) - min(counts) > 1 or sum(counts) < len(group.active_instances())
    return is_uneven and "AZRebalance" not in group._suspended_processes


def reconcile(group):
    with lock:
        ids = [state.instance.id for state in group.active_instances()]
        vacated.update({group.name: zone for id, zone in seen.get(group.name, {}).items() if id not in ids})
        while len(group.active_instances()) < group.desired_capacity:
            launch(group)
        while len(group.active_instances()) > group.desired_capacity:
            scale_in(group)
        while needs_rebalancing(group):
            launch(group)
            scale_in(group)
        seen[group.name] = {state.instance.id: zone_of(state) for state in group.active_instances()}
        if group.name in group.autoscaling_backend.autoscaling_groups:
            group.autoscaling_backend.update_attached_target_groups(group.name)


def reconcile_soon(group, *_):
    """AWS acts some time after the call, with the subnets that the group has by then."""
    if settings["launchSeconds"]:
        threading.Timer(settings["launchSeconds"], reconcile, [group]).start()
    else:
        reconcile(group)


def set_desired_capacity(group, capacity):
    group.desired_capacity = group.min_size if capacity is None else capacity
    reconcile_soon(group)


update = Group.update


def update_within_limits(group, **given):
    """moto compares new limits with the instances instead of the desired capacity, and forgets an omitted policy."""

    def value(name):
        return getattr(group, name) if given[name] is None else given[name]

    with lock:
        policy = group.mixed_instances_policy
        given["desired_capacity"] = min(max(value("desired_capacity"), value("min_size")), value("max_size"))
        update(group, **given)
        if not given["launch_template"] and not given["mixed_instances_policy"]:
            group.mixed_instances_policy = policy


detach_instances = AutoScalingBackend.detach_instances


def detach_atomically(*args):
    with lock:
        return detach_instances(*args)


resume_processes = AutoScalingBackend.resume_processes


def resume_and_rebalance(backend, name, processes):
    resume_processes(backend, name, processes)
    reconcile_soon(backend.autoscaling_groups[name])


# moto reports the template's default version for every instance. `launch` records the one that was used.
InstanceState.launch_template = None
Group.replace_autoscaling_group_instances = reconcile_soon
Group.set_desired_capacity = set_desired_capacity
Group.update = update_within_limits
AutoScalingBackend.detach_instances = detach_atomically
AutoScalingBackend.resume_processes = resume_and_rebalance
