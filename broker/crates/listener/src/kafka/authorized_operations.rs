//! Authorized operations (KIP-430), as a bit set of `org.apache.kafka.common.acl.AclOperation`.

use corelog_security::{CLUSTER_NAME, Operations, ResourceType};

use crate::access::Access;

/// The client did not request authorized operations.
const UNSET: i32 = i32::MIN;

pub fn of_topic(access: &Access, name: &str, is_asked: bool) -> i32 {
    of(access, ResourceType::Topic, name, is_asked)
}

pub fn of_group(access: &Access, name: &str, is_asked: bool) -> i32 {
    of(access, ResourceType::Group, name, is_asked)
}

pub fn of_cluster(access: &Access, is_asked: bool) -> i32 {
    match is_asked && !access.may_describe_cluster() {
        true => 0,
        false => of(access, ResourceType::Cluster, CLUSTER_NAME, is_asked),
    }
}

fn of(access: &Access, resource_type: ResourceType, name: &str, is_asked: bool) -> i32 {
    if !is_asked {
        return UNSET;
    }
    let allowed = access.operations(resource_type, name) & Operations::of(resource_type);
    allowed.bits().into()
}
