//! DescribeAcls and AlterAcls. A failure is an error frame.

use crate::native::table::fields;
use crate::security::{Acl, AclFilter, AclMode};

fields! {
    /// Lists ACLs.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct DescribeAclsRequest: DescribeAclsRequestArgs {
        /// Which ones.
        pub filter: AclFilter,
    }

    /// ACLs, and the settings with which the responding broker applies them.
    #[non_exhaustive]
    pub struct DescribeAclsResponse: DescribeAclsResponseArgs {
        /// Those that the filter selects.
        pub acls: Vec<Acl>,
        /// The mode in force.
        pub mode: AclMode,
        /// False while no mode was set, so that each broker's configuration decides.
        pub is_mode_recorded: bool,
        /// The principals in `super.users`.
        pub super_users: Vec<String>,
        /// `allow.everyone.if.no.acl.found`.
        pub allow_if_no_acl: bool,
    }

    /// Deletes ACLs, then creates ACLs and sets the mode, all atomically.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct AlterAclsRequest: AlterAclsRequestArgs {
        /// Every ACL that one of these selects is deleted.
        pub deletions: Vec<AclFilter>,
        /// One that exists already is no error.
        pub creations: Vec<Acl>,
        /// `None` keeps the mode.
        pub mode: Option<AclMode>,
    }

    /// The changes are in force.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct AlterAclsResponse: AlterAclsResponseArgs {
        /// The deleted ACLs.
        pub deleted: Vec<Acl>,
    }
}

fields! {
    impl Acl: AclArgs {
        resource_type, pattern_type, resource_name, principal, host, operation, permission,
    }
}

fields! {
    impl AclFilter: AclFilterArgs {
        resource_type, pattern, resource_name, principal, host, operation, permission,
    }
}

impl DescribeAclsResponse {
    /// The response of a broker with default settings.
    pub fn new(acls: Vec<Acl>, mode: AclMode) -> Self {
        Self {
            acls,
            mode,
            is_mode_recorded: false,
            super_users: Vec::new(),
            allow_if_no_acl: false,
        }
    }
}
