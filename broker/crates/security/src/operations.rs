//! Sets of operations.

use std::ops::{BitAnd, BitOr, Sub};

use crate::{Acl, Operation, Permission, ResourceType};

/// A set of operations, with the bits of Kafka's `authorized_operations` fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations(u16);

impl Operations {
    pub const NONE: Self = Self(0);
    /// Every operation that a request can need, which excludes [`Operation::All`] itself.
    pub const ALL: Self = Self(u16::MAX << Operation::Read.id());

    /// The operations that Kafka reports for a resource of this type.
    pub fn of(resource_type: ResourceType) -> Self {
        use Operation::*;
        let operations: &[Operation] = match resource_type {
            ResourceType::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            _ => &[],
        };
        operations
            .iter()
            .fold(Self::NONE, |all, it| all | Self::from(*it))
    }

    /// The operations that `acl` allows or denies. Only an ACL that allows implies others.
    pub(crate) fn decided_by(acl: &Acl) -> Self {
        use Operation::*;
        let implied = match (acl.permission, acl.operation) {
            (Permission::Allow, Read | Write | Delete | Alter) => Self::from(Describe),
            (Permission::Allow, AlterConfigs) => Self::from(DescribeConfigs),
            _ => Self::NONE,
        };
        Self::from(acl.operation) | implied
    }

    #[inline]
    pub fn contains(self, operation: Operation) -> bool {
        Self::from(operation) - self == Self::NONE
    }

    pub fn bits(self) -> u16 {
        self.0
    }
}

impl From<Operation> for Operations {
    #[inline]
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::All => Self::ALL,
            _ => Self(1 << operation.id()),
        }
    }
}

impl BitAnd for Operations {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOr for Operations {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Sub for Operations {
    type Output = Self;

    #[inline]
    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}
