//! Selects ACLs to describe or delete (KIP-140).

use std::fmt;
use std::str::FromStr;

use super::{Acl, Operation, PatternType, Permission, ResourceType};
use crate::modes::{UnknownName, named_enum};

/// Selects the ACLs that equal it in every field that is set. The default selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct AclFilter {
    /// The type of the resources.
    pub resource_type: Option<ResourceType>,
    /// The pattern type, and how `resource_name` is compared.
    pub pattern: PatternFilter,
    /// The resource name.
    pub resource_name: Option<String>,
    /// The principal. `User:alice` does not select the ACLs of `User:*`.
    pub principal: Option<String>,
    /// The host, as the ACL spells it.
    pub host: Option<String>,
    /// The operation. `Read` does not select the ACLs of `All`, nor the reverse.
    pub operation: Option<Operation>,
    /// Allow or deny.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Selects the ACLs that apply to one resource.
    pub fn covering(resource_type: ResourceType, name: &str) -> Self {
        Self {
            resource_type: Some(resource_type),
            pattern: PatternFilter::Match,
            resource_name: Some(name.to_owned()),
            ..Self::default()
        }
    }

    /// Whether the filter selects `acl`.
    pub fn matches(&self, acl: &Acl) -> bool {
        fn accepts<T: PartialEq>(wanted: &Option<T>, found: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == found)
        }

        let has_name = accepts(&self.resource_name, &acl.resource_name);
        let has_pattern = match self.pattern {
            PatternFilter::Any => has_name,
            PatternFilter::Match => self.resource_name.as_ref().is_none_or(|it| acl.covers(it)),
            PatternFilter::Literal => has_name && acl.pattern_type == PatternType::Literal,
            PatternFilter::Prefixed => has_name && acl.pattern_type == PatternType::Prefixed,
        };
        has_pattern
            && accepts(&self.resource_type, &acl.resource_type)
            && accepts(&self.principal, &acl.principal)
            && accepts(&self.host, &acl.host)
            && accepts(&self.operation, &acl.operation)
            && accepts(&self.permission, &acl.permission)
    }
}

/// For example `principal User:alice, resource type topic, pattern any`.
impl fmt::Display for AclFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (field, value) in [
            ("permission", self.permission.map(Permission::name)),
            ("principal", self.principal.as_deref()),
            ("host", self.host.as_deref()),
            ("operation", self.operation.map(Operation::name)),
            ("resource type", self.resource_type.map(ResourceType::name)),
            ("name", self.resource_name.as_deref()),
        ] {
            if let Some(value) = value {
                write!(f, "{field} {value}, ")?;
            }
        }
        write!(f, "pattern {}", self.pattern)
    }
}

/// Selects exactly this ACL.
impl From<&Acl> for AclFilter {
    fn from(acl: &Acl) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            pattern: match acl.pattern_type {
                PatternType::Literal => PatternFilter::Literal,
                PatternType::Prefixed => PatternFilter::Prefixed,
            },
            resource_name: Some(acl.resource_name.clone()),
            principal: Some(acl.principal.clone()),
            host: Some(acl.host.clone()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}

named_enum! {
    /// Which pattern types a filter selects.
    #[derive(Default)]
    #[non_exhaustive]
    PatternFilter(i8, "pattern filter", "any, match, literal or prefixed") {
        /// Literal and prefixed ACLs with the filter's name.
        #[default]
        Any = 1, "any";
        /// Every ACL that applies to the resource with the filter's name.
        Match = 2, "match";
        /// Literal ACLs with the filter's name.
        Literal = 3, "literal";
        /// Prefixed ACLs with the filter's name.
        Prefixed = 4, "prefixed";
    }
}
