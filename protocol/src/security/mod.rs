//! ACLs and client quotas, as both protocols describe them. Enums have Kafka's ids.

mod acl;
mod acl_filter;
mod quota;

pub use acl::{
    Acl, AclMode, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD,
};
pub use acl_filter::{AclFilter, PatternFilter};
pub use quota::{QuotaEntity, QuotaKey, QuotaName, QuotaValue};
